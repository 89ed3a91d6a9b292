package disk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/mesos/ids"
	"mezzo/internal/testenv"
)

// TestSizeMustFit has a disk with about 50 MiB, of which a running task has reserved 10, and 10 are kept from all reservations.
func TestSizeMustFit(t *testing.T) {
	dir, volume := testenv.SmallDisk(t, 64), t.TempDir()
	m, _ := start(t, dir, Target{ReservedBytes: 10 * mib}, nil)
	testenv.Until(t, "the reservation is pledged", func() bool { return m.Status().PromisedBytes > 5*mib })
	// waits reports whether a launch has to wait for space, and then gives it up.
	waits := func(l Launch) bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- m.Check(ctx, Request{Purpose: space.ForLaunch, Launch: l}) }()
		testenv.Until(t, "the launch is admitted, or asks for space", func() bool { return len(result) > 0 || m.IsSpaceNeeded() })
		cancel()
		if err := <-result; err != nil && !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		return m.TakeNeeded() > 0
	}
	sized := func(id ids.ContainerID, mibs int64, volumes ...string) Launch {
		return Launch{Container: id, ReservedBytes: mibs * mib, CanWait: true, Volumes: volumes}
	}
	if !waits(sized("large", 40)) || !waits(sized("new", 40, volume, volume+"/missing")) {
		t.Error("a size is admitted that does not fit beside the running task")
	}
	if waits(sized("first", 20)) || !waits(sized("second", 20)) {
		t.Error("exactly one of two sizes fits")
	}
	m.SetLaunching(nil)
	testenv.Until(t, "the first launch has failed, so the second fits", func() bool { return !waits(sized("second", 20)) })

	if err := os.WriteFile(filepath.Join(volume, "table"), []byte("rows"), 0o600); err != nil {
		t.Fatal(err)
	}
	if waits(sized("database", 40, volume)) || waits(Launch{ReservedBytes: 40 * mib}) {
		t.Error("a task with data, or that of a Mesos framework, does not start")
	}
}
