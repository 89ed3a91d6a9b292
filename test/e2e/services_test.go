package e2e

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// TestServiceGrowsAfterOutOfMemory runs a service that names no limit, and needs more than the ceiling of 64 MiB. It
// becomes healthy only if the kernel's kill makes the scheduler raise the limit of the next task.
func TestServiceGrowsAfterOutOfMemory(t *testing.T) {
	s := setup(t).secondCluster(t, "services")
	s.sh(t, "rm -rf "+s.work)
	ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
	defer cancel()
	if err := s.start(ctx, installDir, "--containerd=private", "--services_memory_ceiling=64MB"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), s.ScaleTimeout(time.Minute))
		defer cancel()
		if err := s.stop(ctx); err != nil {
			t.Error(err)
		}
	})
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(`
name: greedy
services:
  app:
    image: `+plainImage+`
    command: sh -ec 'dd if=/dev/zero of=/dev/null bs=80M count=1; touch /tmp/up; exec sleep 3600'
    network_mode: none
    mem_reservation: 32m
    healthcheck: {test: test -e /tmp/up, start_period: 10m}
`), 0o644); err != nil {
		t.Fatal(err)
	}
	up := s.mezzo(t, "up", "-f", file)
	events := s.mezzo(t, "services", "events", "greedy").stdout
	// The limit is 128MiB, or up to 176MiB if a sample was taken just before the kill.
	grown := regexp.MustCompile(`a task ran out of memory; the next one reserves 32MiB and may use (128|144|160|176)MiB`)
	if up.code != 0 || !grown.MatchString(events) {
		t.Errorf("mezzo up: %+v\nwant success after the limit has doubled; the events:\n%s", up, events)
	}
	if r := s.mezzo(t, "down", "greedy"); r.code != 0 {
		t.Errorf("mezzo down: %+v", r)
	}
}
