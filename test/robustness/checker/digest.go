package checker

import (
	"crypto/sha256"
	"fmt"
	"io"
)

// Digest reads r to its end, and describes the bytes for Event.Data.
func Digest(r io.Reader) (string, error) {
	hash := sha256.New()
	n, err := io.Copy(hash, r)
	return fmt.Sprintf("%d bytes with the hash %.6x", n, hash.Sum(nil)), err
}
