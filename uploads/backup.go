package uploads

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/opencontainers/go-digest"

	"mezzo/internal/sorted"
	"mezzo/replog/state"
	"mezzo/uploads/catalog"
)

// Blob names the bytes of an upload.
type Blob struct {
	Digest digest.Digest
	Size   int64
}

// Listed returns the blobs that the catalog in the given variables has, each once. unreadable has the digests of the further blobs,
// whose records can't be read.
func Listed(variables []state.Variable) (all []Blob, unreadable []string) {
	isRead := map[digest.Digest]bool{}
	for _, v := range variables {
		if d := catalog.DigestOf(v.Name()); strings.HasPrefix(v.Name(), catalog.BlobPrefix) && !isRead[d] {
			ch, err := catalog.Decode(v.Name(), v.Value())
			if isRead[d] = err == nil; isRead[d] {
				all = append(all, Blob{d, ch.Blob.Size})
			}
		}
	}
	for _, d := range sorted.Keys(isRead) {
		if !isRead[d] {
			unreadable = append(unreadable, d.String())
		}
	}
	return all, unreadable
}

// Hold keeps the masters from deleting the bytes of blobs until release is called, or the term ends.
//
// Errors: errs.Unavailable unless this master leads.
func (s *Store) Hold(all []Blob) (release func(), err error) {
	t, err := s.leading()
	if err != nil {
		return nil, err
	}
	releases := make([]func(), len(all))
	for i, b := range all {
		releases[i] = t.hold(b.Digest)
	}
	return func() {
		for _, one := range releases {
			one()
		}
	}, nil
}

// Read returns the checked bytes of a blob. It fetches them from another master if needed.
//
// Errors: errs.Unavailable, errs.Exhausted.
func (s *Store) Read(ctx context.Context, b Blob) (io.ReadCloser, error) {
	if err := s.obtain(ctx, b.Digest, b.Size); err != nil {
		return nil, err
	}
	return s.open(b.Digest)
}

// Seed adds a blob to the directory of a Store that is not open, and returns the file's own directory, which the caller
// must sync. sum is the blob's SHA-256 in hexadecimal; the caller checks it.
func Seed(dir, sum string, content io.Reader) (parent string, err error) {
	path := (&disk{dir: dir}).path(digest.NewDigestFromEncoded(digest.SHA256, sum))
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}
	defer f.Close() // Sync reports the errors
	if _, err := io.Copy(f, content); err != nil {
		return "", err
	}
	return filepath.Dir(path), f.Sync()
}
