package push

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/bundle"
	"mezzo/internal/httpcall"
)

// Directory uploads the files of a with their modification times, and returns the digest for uploads.Bundle.Directory. It sends only
// the layers that the masters lack. They keep the directory like a Bundle.
func (c *Client) Directory(ctx context.Context, a *bundle.Archive) (digest.Digest, error) {
	limit := 1
	err := c.atLeader(ctx, func(l leader) error {
		version, err := l.send(ctx, httpcall.Request{Path: uploads.UserPath + "/"})
		limit, _ = strconv.Atoi(version.layers) // 0 without the header
		return err
	})
	if err != nil {
		return "", err
	}
	layers, err := a.Layers(min(limit, uploads.MaxLayers))
	if err != nil {
		return "", err
	}
	u := upload{label: a.Source, name: uploads.BundleRepository, keys: a.Keys}
	for _, l := range layers {
		u.blobs = append(u.blobs, blob{l.Digest, l.Size, l.Write})
	}
	if len(layers) == 1 {
		return layers[0].Digest, c.push(ctx, u)
	}
	if err := u.addManifest(uploads.DirectoryType); err != nil {
		return "", err
	}
	u.mostlyPresent = true
	return u.manifests[0].descriptor().Digest, c.push(ctx, u)
}

// findPresent reports for each blob whether the leader has it. It asks about several at a time, so that a distant cluster costs few
// round trips. The masters then keep those blobs for as long as new ones.
func (l leader) findPresent(ctx context.Context, name string, blobs []blob) []bool {
	const atOnce = 8
	present := make([]bool, len(blobs))
	var g errgroup.Group
	g.SetLimit(atOnce)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for i, b := range blobs {
		g.Go(func() error {
			_, err := l.send(ctx, httpcall.Request{Method: http.MethodHead, Path: uploads.UserPath + "/" + name + "/blobs/" + b.digest.String()})
			present[i] = err == nil
			if errors.Is(err, errs.Unavailable) {
				cancel()
			}
			return nil
		})
	}
	_ = g.Wait() // sendBlob asks again, and reports any error
	return present
}
