//go:build root && linux

package cgroups2

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
	"mezzo/isolator/security"
)

// This file runs a container with runc directly, without containerd. The container runs this test
// binary, which acts as a helper (see helperMain in root_test.go) and must be statically linked.

// newBundle creates an OCI bundle whose root file system contains only this test binary, and returns
// a spec that runs the binary with the given helper command. The caller must write config.json.
func newBundle(t *testing.T, command string) (dir string, s *specs.Spec) {
	t.Helper()
	dir = t.TempDir()
	rootfs := filepath.Join(dir, "rootfs")
	for _, d := range []string{"proc", "sys", "dev", "tmp"} {
		if err := os.MkdirAll(filepath.Join(rootfs, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	from, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	to, err := os.OpenFile(filepath.Join(rootfs, "helper"), os.O_WRONLY|os.O_CREATE, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(to, from); err != nil {
		t.Fatal(err)
	}
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	s = isolatortest.Spec()
	s.Process.Args = []string{"/helper"}
	s.Process.Env = []string{helperEnv + "=" + command}
	s.Mounts = append(s.Mounts,
		specs.Mount{Destination: "/dev", Type: "tmpfs", Source: "tmpfs"},
		specs.Mount{Destination: "/sys", Type: "sysfs", Source: "sysfs", Options: []string{"nosuid", "noexec", "nodev", "ro"}})
	return dir, s
}

// TestRootContainerSeesItsLimits checks that runc accepts a spec edited by the security and cgroups2
// isolators, that the container can read but not change its limits, and that its usage counters
// survive its exit.
func TestRootContainerSeesItsLimits(t *testing.T) {
	if _, err := exec.LookPath("runc"); err != nil {
		t.Skipf("no runtime: %v", err)
	}
	iso := realIsolator(t)
	set, err := isolator.NewSet(security.New(security.Profiles{}), iso)
	if err != nil {
		t.Fatal(err)
	}
	// For each file, "look" prints "PATH: CONTENTS ERROR", where ERROR is <nil> on success. It adds
	// "PATH can be written" if the file is writable.
	dir, s := newBundle(t,
		"look /proc/self/cgroup /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max /sys/fs/cgroup/memory.swap.max /proc/self/oom_score_adj")
	c := isolator.Container{ID: "mezzo-look", Limits: isolator.Limits{CPULimitMilli: 1500, MemLimitBytes: 64 * mib}}
	if err := set.Prepare(t.Context(), c, s); err != nil {
		t.Fatal(err)
	}
	if err := set.Start(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	config, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	mustWrite(t, filepath.Join(dir, "config.json"), string(config))
	out, err := exec.CommandContext(t.Context(), "runc", "--root", t.TempDir(), "run", "-b", dir, string(c.ID)).CombinedOutput()
	if err != nil {
		t.Fatalf("runc run: %v: %s", err, out)
	}
	t.Logf("%s", out)
	for _, want := range []string{
		"/proc/self/cgroup: 0::/ <nil>", // its own cgroup is the root of its cgroup namespace
		// 64 MiB, 1.5 s of CPU time per period of 1 s, and no swap.
		"memory.max: 67108864 <nil>", "cpu.max: 1500000 1000000 <nil>", "memory.swap.max: 0 <nil>",
		"oom_score_adj: 0 <nil>",
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the container does not see %q", want)
		}
	}
	if strings.Contains(string(out), "cgroup/memory.max can be written") {
		t.Error("the container can change its own limits")
	}

	// runc removes the container's inner cgroup (the leaf). The outer one keeps the counters.
	if _, err := os.Stat(filepath.Join(iso.root, string(c.ID), leafName)); !os.IsNotExist(err) {
		t.Errorf("runc left the leaf: %v", err)
	}
	if u := sampleOf(t, iso, c.ID); u.CPU == 0 || u.MemPeakBytes == 0 {
		t.Errorf("the usage counters did not survive the exit: %+v", u)
	}
	if err := set.Cleanup(t.Context(), c.ID); err != nil {
		t.Error(err)
	}
}
