package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/api/wire/usage"
	"mezzo/internal/testenv"
	"mezzo/test/e2e/cluster"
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

// mountQuotas mounts a new file system of 400 MiB with project quotas.
func (s *suite) mountQuotas(t *testing.T, dir string) {
	s.sh(t, "modprobe -a loop quota_v2 && mkdir -p "+dir+" && cd /var/lib && "+
		"mkfs.ext4 -qF -b4096 -O project,quota quotas.img 400M && mount -o loop,prjquota quotas.img "+dir+" && rm quotas.img")
}

// TestGuideSetsUpQuotas runs the first guide's commands for a disk with quotas, and mounts that disk again by its line of fstab. The file
// must have no holes, or writes would fail when the disk below it is full.
func TestGuideSetsUpQuotas(t *testing.T) {
	testenv.NotShort(t, "needs a VM")
	node := cluster.Require(t).Nodes[0]
	commands := strings.NewReplacer("sudo ", "", "50G", "64M", "/var/lib/mezzo", "/var/lib/guide", "/etc/fstab", "/run/guide.fstab").
		Replace(testenv.Example(t, "../../docs/guides/first-week/1-cluster.md", "quotas"))
	const before = `trap 'umount /var/lib/guide; rm -r /var/lib/guide* /run/guide.fstab' EXIT
		modprobe loop # other machines load it on demand
	`
	const after = `
		umount /var/lib/guide
		mount -T /run/guide.fstab /var/lib/guide
		findmnt -no OPTIONS /var/lib/guide | grep prjquota
		test "$(du -m /var/lib/guide.img | cut -f1)" -ge 64`
	if out, err := node.Output(t.Context(), "sh", "-exc", before+commands+after); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// TestProjectQuotas checks that a file system with project quotas stops a task before it has filled the disk, and that a task
// is frozen, stays so across a restart, and can be killed, under cgroups v2. test/integration/diskspace has the tests without quotas.
func TestProjectQuotas(t *testing.T) {
	testenv.Long(t)
	s := setup(t).secondCluster(t, "quotas")
	s.mountQuotas(t, s.work)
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

// TestQuotasStopHostileTeam lets the tasks of one team take all the space that they can. The disk must not fill up. Another team
// must be able to start a task that writes, and the hostile team's own database must be able to write too.
func TestQuotasStopHostileTeam(t *testing.T) {
	testenv.Long(t)
	c := &closedCluster{suite: setup(t).secondCluster(t, "hostile"), t: t}
	disk := c.work + "/agent"
	c.mountQuotas(t, disk)
	t.Cleanup(func() {
		script := c.script("mezzo kill --team=evil db; mezzo kill --team=evil hog; umount -l " + disk)
		if _, err := c.node.Output(context.WithoutCancel(t.Context()), "sh", "-c", script); err != nil {
			t.Error(err)
		}
		c.remove()
	})
	hide := filepath.Join(t.TempDir(), "hide")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s", "-o", hide, "./testdata/hide")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := c.node.Push(t.Context(), hide, c.work+"/tools/hide"); err != nil {
		t.Fatal(err)
	}
	c.startUnit("master", "--port=5060")
	c.awaitOutput("--join=", "mezzo token --work_dir=master")
	c.startAgent(c.joinFlag() + " --resources='cpus:8;mem:1024;disk:300' --disk_watch_interval=5secs")
	c.awaitOutput("ACTIVE", "mezzo agents")
	c.do("mezzo team add evil && mezzo team add other")
	const run = "mezzo run --cpus=0.5 --mem=64 --image=" + plainImage
	const runEvil = run + " --team=evil -d --kill-grace=1s "
	const freePercent = "$(($(stat -f -c '100*%a/%b' agent)))"
	c.do(runEvil + "--wait=1h --name=db --disk=30 -v db:/data -- sleep 1000d")

	// fill writes to all its files at once, in ever smaller pieces, three times over.
	const fill = `sh -c 'sleep 3; for round in 1 2 3; do for f; do ` +
		`(for m in 256 64 16 4 1; do fallocate -o $(stat -c %s $f || echo 0) -l ${m}M $f; done 2>/dev/null) & ` +
		`done; wait; echo done; sleep 1; done; sleep 1000d' - /junk /a/junk /b/junk /c/junk /imported/junk`
	for _, attack := range []struct{ name, args string }{
		{"a task without a size", "--add-host=x:192.0.2.1 -- " + fill + " /etc/hosts"}, // Docker's options make that file writable
		{"a task with a size", "--disk=80 -- " + fill},
		{"hidden files", "-- /imported/hide"},
	} {
		t.Log(attack.name)
		c.do("mezzo volumes import --team=evil stolen imported tools")
		id := c.do(runEvil + "--wait=1h --name=hog -v a:/a -v b:/b -v c:/c -v imported:/imported " + attack.args)
		c.awaitOutput("stopped", "{ mezzo logs --team=evil "+id+" | grep done | tail -n +3; mezzo ps -a --team=evil | grep "+id+" | "+
			"grep -E 'frozen|FAILED'; } | grep -q . && echo stopped")
		// The disk is short below 8 %. The upper bound shows that the attack has taken place. ext4 counts the blocks of
		// a fallocate as used until it refuses that call, so the first reading of the free space may be too low.
		c.awaitOutput("within bounds", "free="+freePercent+"; echo $free %; [ $free -ge 10 -a $free -le 70 ] && echo within bounds")
		c.do(run + " --team=other -v table:/data -- sh -c 'fallocate -l 2M /file && fallocate -l 2M /data/file && rm /data/file'")
		c.do("mezzo exec --team=evil db -- sh -c 'fallocate -l 5M /data/file && rm /data/file'")

		c.do("mezzo kill --team=evil " + id + " || true") // it may have ended
		for _, volume := range []string{"a", "b", "c", "imported"} {
			c.awaitOutput("removed", "mezzo volumes rm --purge --team=evil stolen "+volume+" && echo removed")
		}
		c.awaitOutput("room", "[ "+freePercent+" -gt 70 ] && "+run+" --team=evil -- echo room")
	}

	t.Log("the shared directory of a task group")
	pod := `{"tasks": [{"name": "member", "command": {"value": "fallocate -l 1G /shared/junk 2>&1"}, "container": {"type": "MESOS",
		"mesos": {"image": {"type": "DOCKER", "docker": {"name": "` + plainImage + `"}}}, "volumes": [{"container_path": "/shared",
		"mode": "RW", "source": {"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "data"}}}]}}]}`
	out := c.do("echo '" + pod + "' >pod.json; mezzo run --team=evil --group=pod.json 2>&1 || true")
	if !strings.Contains(out, "quota exceeded") {
		t.Errorf("no quota has stopped the task group: %s", out)
	}
}
