package checker

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
)

// Digest reads r to its end, and describes the bytes for Event.Data.
func Digest(r io.Reader) (string, error) {
	hash := sha256.New()
	n, err := io.Copy(hash, r)
	return fmt.Sprintf("%d bytes with the hash %.6x", n, hash.Sum(nil)), err
}

// DigestTree describes the names and the contents of all files in a tree for Event.Data.
func DigestTree(tree fs.FS) (string, error) {
	var all bytes.Buffer
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(tree, name)
		fmt.Fprintf(&all, "%q %d %s", name, len(content), content)
		return err
	})
	digest, _ := Digest(&all) // a buffer never fails
	return digest, err
}
