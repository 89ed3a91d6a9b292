package repository

import (
	"cmp"
	"slices"
	"strings"
)

// FormatBlob is the ID of the blob with which kopia opens a repository.
const FormatBlob = "kopia.repository"

// Erased replaces the content of FormatBlob before any other blob of a repository is deleted. So one atomic write ends all
// snapshots, and what a crash leaves can't pass for a repository. The next Erase or Take deletes the rest.
const Erased = "mezzo has erased this repository\n"

// SortForErase puts blobs in the order of their deletion: FormatBlob is last, and the packs are right before it. If a full store
// has lost FormatBlob and could not take Erased, the packs show the damage for as long as any index is left.
func SortForErase(all []Blob) {
	rank := func(b Blob) int {
		switch {
		case b.ID == FormatBlob:
			return 2
		case strings.HasPrefix(b.ID, "p"), strings.HasPrefix(b.ID, "q"):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b Blob) int { return cmp.Compare(rank(a), rank(b)) })
}
