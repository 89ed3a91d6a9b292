package images

import (
	"context"
	"errors"
	"testing"

	"github.com/containerd/containerd/v2/core/leases"

	"mezzo/containerizer/daemon/daemontest"
)

// A failed fetch leaves a layer behind. The next fetch finds it, and then the garbage collector runs.
func TestFetchKeepsLayersThatItFinds(t *testing.T) {
	client := daemontest.Start(t).Client()
	s, err := New(Config{}, Deps{Client: client, Log: daemontest.Log(t)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, layers := s.context(t.Context()), s.client.SnapshotService(s.cfg.Snapshotter)
	failed, err := client.LeasesService().Create(ctx, leases.WithRandomID())
	if err != nil {
		t.Fatal(err)
	}
	_, err = layers.Prepare(leases.WithLease(ctx, failed.ID), "unpacking", "")
	if err := errors.Join(err, layers.Commit(leases.WithLease(ctx, failed.ID), "base", "unpacking")); err != nil {
		t.Fatal(err)
	}
	err = s.withLease(ctx, func(fetch context.Context) error {
		_, err := layers.Stat(fetch, "base")
		if err := errors.Join(err, client.LeasesService().Delete(ctx, failed, leases.SynchronousDelete)); err != nil {
			return err
		}
		_, err = layers.Prepare(fetch, "next", "base")
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
