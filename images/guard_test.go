package images_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/agent/qos/disk"
	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
	"mezzo/internal/tenantfs/tarball"
)

// withOwnLayer returns the name of an image through a proxy that calls serve for its last layer.
func withOwnLayer(t *testing.T, name string, img v1.Image, serve http.HandlerFunc) string {
	host, rest, _ := strings.Cut(name, "/")
	layers := value(img.Manifest()).Layers
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: host})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, layers[len(layers)-1].Digest.String()) {
			serve(w, r)
		} else {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String() + "/" + rest
}

// TestCostlyImages checks that the limits apply to the sum of an image's layers, from a registry and from an archive.
func TestCostlyImages(t *testing.T) {
	reg := imagetest.NewRegistry(t)
	zeros := strings.Repeat("\x00", 15<<20) // busybox comes in addition
	large := buildImage(t, imagetest.Options{Files: map[string]string{"zeros": zeros}})
	archive := filepath.Join(t.TempDir(), "image.tar")
	if err := imagetest.WriteFile(archive, imagetest.Named{Image: large}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{reg.Push(t, "large:1", large), "file://" + archive} {
		client := daemontest.Start(t).Client() // a layer that is already unpacked costs nothing
		for _, limits := range []tarball.Limits{
			{Bytes: 1 << 30, Entries: 10, Time: time.Hour},
			{Bytes: 16 << 20, Entries: 1 << 20, Time: time.Hour},
			{Bytes: 1 << 30, Entries: 1 << 20, Time: time.Nanosecond},
		} {
			_, err := newStore(t, client, images.Config{Unpack: limits}).Ensure(t.Context(), name, images.IfAbsent, nobody, nil)
			if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "make it smaller") {
				t.Errorf("%s with %+v: %v", name, limits, err)
			}
		}
	}
}

// TestPullsOfOthersGoOn lets one tenant hold all that it can: its slots, a fetch of another tenant's image that waits for
// them, and the download of that image's layer. The other tenant must get its image.
func TestPullsOfOthersGoOn(t *testing.T) {
	store := newStore(t, daemontest.Start(t).Client(), images.Config{MaxPulls: 1, StallTimeout: time.Hour})
	wanted := buildImage(t, imagetest.Options{Padding: 16 << 20})
	layer, reg := blobOf(wanted, 1), imagetest.NewRegistry(t)
	reg.Push(t, "wanted:1", wanted)
	holding, queued := make(chan struct{}), make(chan struct{})
	var requests atomic.Int64
	slow := withOwnLayer(t, reg.Push(t, "slow:1", wanted), wanted, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) > 1 {
			_, _ = w.Write(layer)
			return
		}
		close(holding)
		tick := time.NewTicker(time.Second) // fast enough to keep the slot, and slower than the test may be
		defer tick.Stop()
		for sent := 0; r.Context().Err() == nil; sent += 128 << 10 {
			_, _ = w.Write(layer[sent:][:128<<10])
			<-tick.C
		}
	})
	name := strings.Replace(slow, "slow:1", "wanted:1", 1)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var attacks sync.WaitGroup
	defer attacks.Wait()
	defer cancel()
	greedy, markQueued := images.Requester{Principal: "greedy"}, sync.OnceFunc(func() { close(queued) })
	attacks.Go(func() { _, _ = store.Ensure(ctx, slow, images.IfAbsent, greedy, nil) })
	<-holding
	attacks.Go(func() {
		_, _ = store.Ensure(ctx, name, images.IfAbsent, greedy, func(images.Progress) { markQueued() })
	})
	<-queued
	if _, err := store.Ensure(ctx, name, images.IfAbsent, images.Requester{Principal: "ann"}, nil); err != nil {
		t.Error(err)
	}
}

// TestTenantsShareTheDisk lets one tenant pull and keep images until it is refused, across restarts of the agent.
func TestTenantsShareTheDisk(t *testing.T) {
	s := newSmallStore(t)
	ensure := func(principal string, n int) error {
		s.restart(images.Config{})
		s.SetDisk(disk.New(disk.Config{WorkDir: s.disk, LayerDirs: s.daemon.Dirs(), Share: true, Images: s.DiskUse}))
		name := fmt.Sprint(principal, n)
		img := buildImage(t, imagetest.Options{Files: map[string]string{name: strings.Repeat("\x00", 3<<20)}, Padding: 1 << 20})
		_, err := s.Ensure(t.Context(), s.registry.Push(t, name+":1", img), images.IfAbsent, images.Requester{Principal: principal}, nil)
		return err
	}
	pulled, err := -1, error(nil)
	for err == nil {
		pulled++
		err = ensure("greedy", pulled)
	}
	if !errors.Is(err, errs.Exhausted) || !strings.Contains(err.Error(), "greedy uses") || pulled < 5 {
		t.Errorf("after %d images: %v", pulled, err)
	}
	s.must(ensure("ann", 0))
}
