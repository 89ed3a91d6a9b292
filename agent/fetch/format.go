package fetch

import (
	"path"
	"slices"
	"strings"
)

// A file's name decides whether it is unpacked, so that a .jar stays as it is. Its content decides how,
// as with `tar -xf`, because names are often wrong: a web server may decompress a .tar.gz, for example.

// archiveKind is what the name of a file promises.
type archiveKind int

const (
	notArchive archiveKind = iota
	fileTree               // a tar or zip archive
	singleFile             // one compressed file
)

// treeSuffixes are the endings of names that promise a fileTree.
var treeSuffixes = []string{".tar", ".tgz", ".tar.gz", ".tbz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".tzst", ".tar.zst", ".zip"}

// archiveOf returns the kind of archive that a file name promises.
func archiveOf(name string) archiveKind {
	// A file named just ".gz" is not an archive.
	endsIn := func(suffix string) bool { return strings.HasSuffix(name, suffix) && path.Base(name) != suffix }
	switch {
	case slices.ContainsFunc(treeSuffixes, endsIn):
		return fileTree
	case endsIn(".gz"):
		return singleFile
	}
	return notArchive
}
