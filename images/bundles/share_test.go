package bundles_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"testing"

	"github.com/opencontainers/go-digest"

	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/images/bundles"
	"mezzo/internal/bundle"
	"mezzo/internal/tenantfs"
	"mezzo/internal/testenv"
)

// megabytes gives every owner a bundle of 1 MiB for each digest.
type megabytes struct{}

func (megabytes) ReadBundle(_ context.Context, _ string, _ digest.Digest, read func(io.Reader) error) error {
	var archive bytes.Buffer
	a, err := bundle.PackContent(make([]byte, 1<<20), 0o600)
	return errors.Join(err, a.Write(&archive), read(&archive))
}

// TestOwnersShareTheDisk lets one owner pin bundles until it is refused.
func TestOwnersShareTheDisk(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	var manager *disk.Manager
	c := bundles.New(dir, megabytes{}, func(ctx context.Context, owner string, written tenantfs.Use) error {
		return manager.Check(ctx, disk.Request{Principal: owner, Purpose: space.ForBundle, Written: space.Use(written)})
	})
	manager = disk.New(disk.Config{WorkDir: dir, Share: true, Bundles: c.DiskUse})
	pinAll := func(owner string) (n int) {
		for ; ; n++ {
			if _, err := c.Pin(t.Context(), owner, owner, digest.FromString(strconv.Itoa(n))); errors.Is(err, errs.Exhausted) {
				return n
			} else if err != nil {
				t.Fatal(err)
			}
		}
	}
	if first, second := pinAll("greedy"), pinAll("second"); first < 30 || second < 5 {
		t.Errorf("the owners got %d and %d bundles, want three quarters of the disk, and of the rest", first, second)
	}
}
