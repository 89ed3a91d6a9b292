package containerizer

import (
	"context"
	"io"
	"path/filepath"

	"github.com/opencontainers/go-digest"

	"mezzo/images/bundles"
)

// UploadFunc writes the archive of every bundle.
type UploadFunc func(io.Writer) error

func (write UploadFunc) ReadBundle(_ context.Context, _ string, _ digest.Digest, read func(io.Reader) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(write(w)) }()
	return read(r)
}

// GetBundlesFrom replaces the masters.
func (c *Containerizer) GetBundlesFrom(source bundles.Source) {
	c.bundles.Cache = bundles.New(filepath.Join(c.cfg.StateDir, bundlesDir), source, nil)
}
