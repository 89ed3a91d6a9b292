package anonymous

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"mezzo/internal/tenantfs"
)

// fingerprint changes when a file of a tree is added, removed, renamed or written to. It ignores owners, modes and the times
// of directories, because many entry points set those although they store nothing.
type fingerprint struct {
	Entries int    `json:"entries"` // with the top; 0 if the tree is missing
	Sum     uint64 `json:"sum"`     // of a hash of each entry, so that their order does not matter
}

const unlimited = math.MaxInt

var errTooMany = errors.New("the tree has more entries than before")

// fingerprintOf reads the tree at dir. It fails if that has more than most entries, so a tenant can't make it take longer.
func fingerprintOf(ctx context.Context, dir string, most int) (f fingerprint, err error) {
	err = tenantfs.Walk(ctx, dir, func(e *tenantfs.Entry) error {
		f.Entries++
		if f.Entries > most {
			return errTooMany
		}
		path, err := e.Path()
		text := []byte(path)
		if !e.IsDir() {
			text = fmt.Append(text, "\x00", e.Stat.Ino, e.Stat.Size, e.Stat.Mtim)
		}
		sum := sha256.Sum256(text)
		f.Sum += binary.BigEndian.Uint64(sum[:])
		return err
	})
	return f, err
}
