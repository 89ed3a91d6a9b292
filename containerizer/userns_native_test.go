package containerizer_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/moby/sys/mountinfo"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// These tests run real containers in user namespaces (see userns.go). newTestbed (native_test.go)
// provides a Containerizer with a real containerd. Its spec method returns a Spec that runs a shell
// command in a busybox image, with the sandbox as its working directory. Its run method runs a Spec
// to completion and returns the output. Its restart method returns a new Containerizer on the same
// state, as after an agent restart. The image has a user "app" with UID 1000. A container needs a
// tenant to get a user namespace; spec sets a default one.
//
// /proc/self/uid_map reads "<first ID inside> <first ID on the host> <count>". So its second column
// is the host UID of the container's root, which is 0 without a user namespace.

// newMappedTestbed returns a testbed whose containers must run in user namespaces.
func newMappedTestbed(t testing.TB) *testbed {
	t.Helper()
	b := newTestbed(t)
	b.userNamespaces = containerizer.UsersRequired
	b.Containerizer = b.restart(t)
	return b
}

// TestMappedUsers checks that a user namespace is transparent to the container: file ownership,
// volumes, secrets, low ports and sysctls work as usual. Each case runs a shell command in a new
// container and compares its output.
func TestMappedUsers(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	volume := t.TempDir()
	if err := errors.Join(os.WriteFile(volume+"/of-root", []byte("x"), 0o600), os.WriteFile(volume+"/of-app", []byte("x"), 0o600),
		os.Chown(volume+"/of-app", 1000, 1000)); err != nil {
		t.Fatal(err)
	}
	withVolume := func(s *containerizer.Spec) { s.Mounts = []containerizer.Mount{{Source: volume, Target: "/v"}} }
	for _, tt := range []struct {
		name, command string
		edit          func(*containerizer.Spec)
		want          string
	}{
		// Ranges start at hostids.Lowest (524288) or above. awk prints 1 for a true comparison.
		{"root inside, another user outside",
			"id -u; id -g; awk '{print $1, ($2 > 500000), $3}' /proc/self/uid_map /proc/self/gid_map", nil,
			"0\n0\n0 1 65536\n0 1 65536"},
		{"the image's files", "stat -c %u:%g / /bin/busybox /home/app; touch /x /bin/x && mkdir /y && stat -c %u /x",
			nil, "0:0\n0:0\n1000:1000\n0"},
		{"sandbox", "echo x >f && stat -c %u . f stdout", nil, "0\n0\n0"},
		{"sandbox of another user", "echo x >f && stat -c %u . f stdout && cat /home/app/* 2>/dev/null; id -u",
			func(s *containerizer.Spec) { s.User = "app" }, "1000\n1000\n1000\n1000"},
		{"files of a volume", "stat -c %u /v/of-root /v/of-app; cat /v/of-root; touch /v/new", withVolume, "0\n1000\nx"},
		{"files of a volume, another user", "cat /v/of-app; cat /v/of-root 2>&1 | grep -o denied",
			func(s *containerizer.Spec) { withVolume(s); s.User = "app" }, "xdenied"},
		{"read-only volume", "touch /v/x 2>&1 | grep -o Read-only",
			func(s *containerizer.Spec) { withVolume(s); s.Mounts[0].ReadOnly = true }, "Read-only"},
		{"secret", "stat -c %a:%u /s; cat /s", func(s *containerizer.Spec) {
			s.User, s.Mounts = "app", []containerizer.Mount{{Target: "/s", Secret: true, Content: []byte("x"), ReadOnly: true}}
		}, "400:1000\nx"},
		// /sys lists the loopback device, is read-only, masks firmware, and includes cgroups.
		{"the kernel's files",
			"ls /sys/class/net | grep -c lo; touch /sys/x 2>&1 | grep -o Read-only; " +
				"ls /sys/firmware | wc -l; ls /sys/fs/cgroup >/dev/null && echo cgroups",
			nil, "1\nRead-only\n0\ncgroups"},
		// The container's root may listen on a port below 1024, so nc must not print "denied".
		{"a low port", "timeout 1 nc -l -p 1008 2>&1 | grep denied; echo tried", nil, "tried"},
		{"no network", "ls /sys/class/net", func(s *containerizer.Spec) { s.NoNetwork = true }, "lo"},
		{"name service",
			"wc -l </etc/resolv.conf >/dev/null && grep -c box /etc/hosts; touch /etc/hosts 2>&1 | grep -o Read-only",
			func(s *containerizer.Spec) { s.Hostname = "box" }, "1\nRead-only"},
		{"standard streams by name", "echo x >/dev/stdout; echo y >/dev/null", nil, "x"},
		{"standard streams by name, another user", "echo x >/dev/stdout", func(s *containerizer.Spec) { s.User = "app" }, "x"},
		{"default OOM score", "cat /proc/self/oom_score_adj", nil, b.oomScore()},
		{"tmpfs and shared memory", "echo x >/t/x && echo x >/dev/shm/x && cat /t/x",
			func(s *containerizer.Spec) { s.Tmpfs = []containerizer.Tmpfs{{Target: "/t"}} }, "x"},
		{"kernel parameters",
			"cat /proc/sys/kernel/shmmni /proc/sys/fs/mqueue/msg_max; cat /proc/sys/net/ipv4/ip_unprivileged_port_start",
			func(s *containerizer.Spec) {
				s.NoNetwork = true
				s.Sysctls = map[string]string{"kernel.shmmni": "123", "fs.mqueue.msg_max": "11", "net.ipv4.ip_unprivileged_port_start": "7"}
			}, "123\n11\n7"},
		// The capability allows changing the container's host name, but not reading the host's disk.
		{"SYS_ADMIN stays in the container",
			"hostname x && echo renamed; dd if=/dev/vda count=1 2>&1 | grep -c -i 'no such\\|denied\\|permitted'",
			func(s *containerizer.Spec) { s.Capabilities = []string{"CAP_SYS_ADMIN"} }, "renamed\n1"},
	} {
		s := b.spec(t, tt.command)
		s.Tenant = "role web"
		if tt.edit != nil {
			tt.edit(&s)
		}
		if _, stdout, stderr := b.run(t, s); strings.TrimSpace(stdout) != tt.want {
			t.Errorf("%s: got %q, %q; want %q", tt.name, stdout, stderr, tt.want)
		}
		// On disk, files must be owned by the IDs that the container sees, not by the mapped ones.
		for path, want := range map[string]uint32{s.Sandbox + "/f": uid(s.User), s.Sandbox + "/stdout": uid(s.User), volume + "/new": 0} {
			if st, err := os.Stat(path); err == nil && st.Sys().(*syscall.Stat_t).Uid != want {
				t.Errorf("%s: %s belongs to %d, want %d", tt.name, path, st.Sys().(*syscall.Stat_t).Uid, want)
			}
		}
	}
}

// uid returns the UID of a user of the image: 1000 for "app", and 0 for the default user, root.
func uid(name string) uint32 { return map[string]uint32{"app": 1000}[name] }

// TestMappedTenants checks that two tenants get disjoint ranges of host IDs, and that a tenant keeps
// its range after a restart.
func TestMappedTenants(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	rootHostID := func(tenant string) (id int) {
		t.Helper()
		s := b.spec(t, "awk '{print $2}' /proc/self/uid_map")
		s.Tenant = tenant
		_, stdout, stderr := b.run(t, s)
		if _, err := fmt.Sscan(stdout, &id); err != nil {
			t.Fatalf("%v: %q, %q", err, stdout, stderr)
		}
		return id
	}
	const rangeSize = 1 << 16
	web, db := rootHostID("role web"), rootHostID("role db")
	if web < rangeSize || db < rangeSize || max(web, db)-min(web, db) < rangeSize {
		t.Errorf("the ranges start at %d and %d; they overlap each other or the host's users", web, db)
	}
	b.Containerizer = b.restart(t)
	if again := rootHostID("role web"); again != web {
		t.Errorf("root was user %d, and is %d after a restart of the agent", web, again)
	}
}

// TestHostUsers checks that a container without an image or without a tenant gets no user namespace,
// even with UsersRequired.
func TestHostUsers(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	for name, edit := range map[string]func(*containerizer.Spec){
		"no image":  func(s *containerizer.Spec) { s.Image = "" },
		"no tenant": func(s *containerizer.Spec) { s.Tenant = "" },
	} {
		s := b.spec(t, "awk '{print $2}' /proc/self/uid_map")
		s.Tenant = "role web"
		edit(&s)
		if _, stdout, stderr := b.run(t, s); stdout != "0\n" {
			t.Errorf("%s: root is the host's user %q, %q", name, stdout, stderr)
		}
	}
}

// TestMappedLayers launches an image with so many layers that their paths don't fit into the options of a single mount call. While
// the runtime creates the container, the machine must have only a few more mounts, and the tenant must not reach the layers' parent,
// which has the files of all other containers.
func TestMappedLayers(t *testing.T) {
	const layers = 120
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "stat -c %u:%g /layer* /bin/busybox | sort -u; ls /layer* | wc -l; stat -c %u:%g /home/app")
	s.Image = b.newArchive(t, imagetest.Options{Layers: layers})
	called, gate := filepath.Join(b.dir, "called"), filepath.Join(b.dir, "gate")
	script := fmt.Sprintf(`#!/bin/sh
case "$*" in *' create '*) : >%s; while [ -d %s ] && [ ! -e %s ]; do sleep 0.02; done;; esac
exec %s "$@"`, called, b.dir, gate, cmp.Or(b.runtime.Path, b.runtime.Name))
	b.runtime.Path = filepath.Join(b.dir, "runtime")
	if err := os.WriteFile(b.runtime.Path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	b.Containerizer = b.restart(t)
	// Other tests mount things meanwhile, so this counts only the mounts that name the container.
	mounts := func() []*mountinfo.Info {
		all, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) {
			return !strings.Contains(i.Mountpoint+"/", string(s.ID)+"/"), false
		})
		if err != nil {
			t.Fatal(err)
		}
		return all
	}

	launched := make(chan error, 1)
	go func() {
		_, err := b.Launch(t.Context(), s)
		launched <- err
	}()
	testenv.Until(t, "the runtime is called", func() bool { _, err := os.Stat(called); return err == nil || len(launched) > 0 })
	var ofLayers []string
	during := mounts()
	for _, m := range during {
		if strings.Contains(m.Root, "/snapshots") {
			ofLayers = append(ofLayers, m.Mountpoint)
		}
	}
	if len(ofLayers) != 1 || len(during) > 20 {
		t.Errorf("the launch has %d mounts, %d of them for layers; want one for layers", len(during), len(ofLayers))
	}
	for _, dir := range ofLayers {
		var st syscall.Stat_t // an idmapped directory belongs to the tenant's root
		if err := syscall.Stat(dir, &st); err != nil || st.Uid == 0 {
			t.Errorf("%s belongs to %d, %v", dir, st.Uid, err)
		}
		list := exec.Command("ls", dir)
		list.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: st.Uid, Gid: st.Gid}}
		if out, err := list.CombinedOutput(); !errors.As(err, new(*exec.ExitError)) {
			t.Errorf("the tenant's root lists %s: %.100q, %v", dir, out, err)
			break
		}
	}
	if err := errors.Join(os.WriteFile(gate, nil, 0o600), <-launched); err != nil {
		t.Fatal(err)
	}
	if left := mounts(); len(left) > 0 {
		t.Errorf("the host has %d mounts of the container after its start; want none", len(left))
	}
	if _, err := b.Wait(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
	if got, want := output(t, s, "stdout"), fmt.Sprintf("0:0\n%d\n1000:1000\n", layers); got != want {
		t.Errorf("the program prints %q, %q; want %q", got, output(t, s, "stderr"), want)
	}

	// An agent that dies during a launch leaves the mount. 0.3.0 leaves one for each layer, at another path.
	source := t.TempDir()
	for _, dir := range append(ofLayers, b.StagingDirOf(s.ID)+"/layer7") {
		if err := errors.Join(os.MkdirAll(dir, 0o700), syscall.Mount(source, dir, "", syscall.MS_BIND, "")); err != nil {
			t.Error(err)
		}
	}
	if err := b.restart(t).Destroy(t.Context(), s.ID); err != nil || len(mounts()) > 0 {
		t.Errorf("Destroy leaves %d mounts, %v", len(mounts()), err)
	}
}

// TestMappedExec checks that a process started by Exec in a user namespace runs as the requested
// user and can open /dev/stdout.
func TestMappedExec(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	s := b.spec(t, "sleep 1000")
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]string{"": "0\n", "app": "1000\n"} {
		if got := b.exec(t, s, containerizer.ExecSpec{Shell: true, Value: "id -u >/dev/stdout", User: user}); got != want {
			t.Errorf("user %q: got %q, want %q", user, got, want)
		}
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
}

// exec runs a command in a container and returns its output.
func (b *testbed) exec(t testing.TB, s containerizer.Spec, x containerizer.ExecSpec) string {
	t.Helper()
	var out testenv.Output
	x.Grant = s.Terms.Grant
	p, err := b.Exec(t.Context(), s.ID, x, containerizer.Streams{Stdout: &out, Stderr: &out})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := p.Wait(t.Context()); err != nil {
		t.Error(err)
	}
	if err := p.Close(t.Context()); err != nil {
		t.Error(err)
	}
	return out.String()
}

// TestUpgradeToMappedUsers checks that a container launched without a user namespace keeps running
// after the agent restarts with user namespaces enabled, and can share files with new containers.
func TestUpgradeToMappedUsers(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	b.userNamespaces = containerizer.UsersOff
	b.Containerizer = b.restart(t)
	old := b.spec(t, "echo old >file; chmod 600 file; sleep 1000")
	first, err := b.Launch(t.Context(), old)
	if err != nil {
		t.Fatal(err)
	}

	// After the restart, the old container is taken over and still has no user namespace.
	b.userNamespaces = containerizer.UsersRequired
	b.Containerizer = b.restart(t)
	if taken, orphans, err := b.Recover(t.Context(), []ids.ContainerID{old.ID}); len(taken) != 1 || len(orphans) > 0 || err != nil {
		t.Fatalf("taken %v, orphans %v, %v", taken, orphans, err)
	}
	// Launch is idempotent: it must return the running container instead of starting another.
	first.Setup = 0
	if again, err := b.Launch(t.Context(), old); again != first || err != nil {
		t.Errorf("launched again: %+v, %v; want %+v", again, err, first)
	}
	if got := b.exec(t, old, containerizer.ExecSpec{Shell: true, Value: "awk '{print $2}' /proc/self/uid_map"}); got != "0\n" {
		t.Errorf("root of the old container is user %q", got)
	}

	// A new container, in a user namespace, reads and appends to the old container's private file.
	testenv.Until(t, "the file is there", func() bool { _, err := os.Stat(old.Sandbox + "/file"); return err == nil })
	s := b.spec(t, "cat /old/file && echo new >>/old/file && awk '{print ($2 > 0)}' /proc/self/uid_map")
	s.Mounts = []containerizer.Mount{{Source: old.Sandbox, Target: "/old"}}
	if _, stdout, stderr := b.run(t, s); stdout != "old\n1\n" {
		t.Errorf("the new container printed %q, %q", stdout, stderr)
	}
	if got := b.exec(t, old, containerizer.ExecSpec{Value: "cat", Args: []string{"cat", "file"}}); got != "old\nnew\n" {
		t.Errorf("the old container reads %q", got)
	}
	if err := b.Destroy(t.Context(), old.ID); err != nil {
		t.Error(err)
	}
}
