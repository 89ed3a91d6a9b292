package e2e

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/api/usage"
	"mezzo/internal/testenv"
)

// TestKillWhileFrozen checks that the container of a task that is killed while it is frozen is removed.
func TestKillWhileFrozen(t *testing.T) {
	s := setup(t)
	task := s.startTask(t, "frozen", []string{"--cpus=0.5", "--mem=32", "--kill-grace=1s"}, "sleep", "3600")
	cgroup := s.cgroup(t, task)
	s.sh(t, "echo 1 >"+cgroup+"/ctr/cgroup.freeze")
	s.kill(t, task)
	s.sh(t, "while [ -d "+cgroup+" ]; do sleep 1; done")
}

// TestProjectQuotas checks that a file system with project quotas stops a task before it has filled the disk, and that a task
// is frozen, stays so across a restart, and can be killed, under cgroups v2. test/diskspace has the tests without quotas.
func TestProjectQuotas(t *testing.T) {
	testenv.Long(t)
	s := setup(t).secondCluster(t, "quotas")
	s.sh(t, "modprobe -a loop quota_v2 && mkdir -p "+s.work+" && cd /var/lib && "+
		"mkfs.ext4 -qF -b4096 -O project,quota quotas.img 400M && mount -o loop,prjquota quotas.img "+s.work+" && rm quotas.img")
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		if err := s.stop(ctx); err != nil {
			t.Error(err)
		}
		if _, err := s.node.Output(ctx, "umount", "-l", s.work); err != nil {
			t.Error(err)
		}
	})
	start := func() {
		ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
		defer cancel()
		if err := s.start(ctx, installDir, "--containerd=private"); err != nil { // puts the layers on that disk
			t.Fatal(err)
		}
	}
	start()

	// An overlay needs renames and links within the layer for these changes, and quotas forbid them between projects.
	const changes = "echo >>/etc/passwd && rm /bin/ls && mkdir /a && mv /a /tmp/b && echo changed; sleep 3; "
	for _, path := range []string{"/junk", "/data/junk", "/copy/junk"} {
		volume := "junk:/data"
		if path == "/copy/junk" { // A restored or moved volume has its files before its first task.
			volume = "copy:/copy"
			for _, command := range []string{"volumes snapshot junk", "volumes restore junk --as copy"} {
				if r := s.mezzo(t, strings.Fields(command)...); r.code != 0 {
					t.Fatalf("%s: %+v", command, r)
				}
			}
		}
		r := s.mezzo(t, "run", "--image="+plainImage, "--cpus=1", "--mem=32", "--disk=20", "-v", volume, "--", "sh", "-c",
			changes+"fallocate -l 30M "+path+" 2>&1; rm "+path+"; fallocate -l 15M "+path+" && rm "+path+" && echo fits")
		for _, want := range []string{"changed", "quota exceeded", "fits"} {
			if !strings.Contains(r.stdout, want) {
				t.Errorf("%s: want %q, got %+v", path, want, r)
			}
		}
	}

	small := []string{"--cpus=0.5", "--mem=32"}
	s.startTask(t, "db", append(small, "--disk=100"), "sleep", "3600")
	hog := s.startTask(t, "hog", small, "sh", "-c", "sleep 3; while :; do fallocate -l 1G /junk; sleep 1; done")
	awaitFrozen := func() {
		t.Helper()
		s.await(t, "the hog is frozen", func(c *usage.Cluster) *usage.TaskUsage {
			if u := byName(c, "hog"); u.GetUsed().GetDisk().GetFrozen() {
				return u
			}
			return nil
		})
		if events := s.sh(t, "cat "+s.cgroup(t, hog)+"/ctr/cgroup.events"); !strings.Contains(events, "frozen 1") {
			t.Errorf("the hog's cgroup has %q", events)
		}
	}
	awaitFrozen()
	if free, _ := strconv.Atoi(strings.TrimSpace(s.sh(t, "stat -f -c %a "+s.work))); free == 0 {
		t.Error("the hog has filled the disk")
	}
	if r := s.mezzo(t, "exec", "db", "fallocate", "-l", "4M", "/table"); r.code != 0 {
		t.Errorf("a write within a reservation: %+v", r)
	}
	s.killHard(t)
	start()
	awaitFrozen()
	s.kill(t, hog)
}
