package images_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
)

// TestWritableLayers follows the snapshot that the containers of an image share: through a restart of their agent, the
// collections of another agent, and its removal behind the agent's back.
func TestWritableLayers(t *testing.T) {
	client, ctx := daemontest.Start(t).Client(), namespaces.WithNamespace(t.Context(), "mezzo")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	restart := func() *images.Store { return newStore(t, client, images.Config{PruneGrace: time.Nanosecond}) }
	path := filepath.Join(t.TempDir(), "a.tar")
	must(imagetest.WriteFile(path, imagetest.Named{Image: buildImage(t, imagetest.Options{})}))
	store, neighbour := restart(), restart()
	img, err := store.Ensure(ctx, "file://"+path, images.IfAbsent, nobody, nil)
	must(err)
	pin := func(container string) (dir string) {
		t.Helper()
		mounts, err := store.Pin(ctx, "agent", container, img)
		must(err)
		dir, err = store.LayerDir(ctx, container)
		must(err)
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 || !slices.Contains(mounts[0].Options, "upperdir="+dir) {
			t.Fatalf("%s has the overlay %v, and %s has %v, %v; want that as an empty upper directory", container, mounts, dir, files, err)
		}
		must(os.WriteFile(dir+"/file", nil, 0o600))
		return dir
	}
	wantBases := func(when string, want int) (names []string) {
		t.Helper()
		must(client.SnapshotService("overlayfs").Walk(ctx, func(_ context.Context, info snapshots.Info) error {
			names = append(names, info.Name)
			return nil
		}, "kind==active"))
		if len(names) != want {
			t.Fatalf("%s, containerd has the active snapshots %v, want %d", when, names, want)
		}
		return names
	}
	prune := func(keep bool) []string {
		t.Helper()
		removed, err := neighbour.Prune(ctx, func(images.Ref) bool { return keep })
		must(err)
		return removed
	}

	var launches sync.WaitGroup
	for i := range 4 {
		launches.Go(func() {
			_, err := store.Pin(ctx, "agent", fmt.Sprint("c", i), img)
			if err := errors.Join(err, store.Unpin(ctx, fmt.Sprint("c", i))); err != nil {
				t.Error(err)
			}
		})
	}
	launches.Wait()
	pin("a")
	a, b := pin("a"), pin("b") // the second Pin of a gives an empty layer
	wantBases("after six containers", 1)
	if _, err := store.Pin(ctx, "agent", "../a,b", img); !errors.Is(err, errs.Invalid) {
		t.Errorf("a name that is no ID: %v", err)
	}

	store = restart()
	own, err := store.Pinned(ctx, "agent")
	foreign, foreignErr := neighbour.Pinned(ctx, "neighbour")
	must(errors.Join(err, foreignErr, store.Unpin(ctx, "a"), store.Collect(ctx)))
	removed := prune(false)
	_, errA := os.Stat(filepath.Dir(a))
	_, errB := os.Stat(b + "/file")
	if !slices.Equal(own, []string{"a", "b"}) || len(foreign)+len(removed) > 0 || errA == nil || errB != nil {
		t.Fatalf("after a restart the agent finds %v, and its neighbour finds %v and removes %v; the files of a: %v; of b: %v",
			own, foreign, removed, errA, errB)
	}
	must(errors.Join(store.Unpin(ctx, "b"), store.Collect(ctx)))
	wantBases("after the last container and a collection", 0)

	for _, remove := range []func(dir string){
		func(string) { prune(true) },
		func(dir string) { must(os.Remove(dir)) }, // a removal was interrupted
	} {
		dir := pin("c")
		must(store.Unpin(ctx, "c"))
		remove(filepath.Dir(filepath.Dir(dir)))
	}
	pin("c")
	must(store.Unpin(ctx, "c"))
	if removed := prune(false); len(removed) != 1 {
		t.Errorf("without containers, the neighbour removes %v, want the image", removed)
	}
	wantBases("at the end", 0)
}
