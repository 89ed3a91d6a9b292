package containerizer_test

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/containerd/containerd/v2/pkg/namespaces"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer"
	"mezzo/containerizer/ociruntime"
	"mezzo/internal/testenv"
)

// runtimeVariable names the OCI runtime of all testbeds. The default is runc.
const runtimeVariable = "MEZZO_TEST_OCI_RUNTIME"

func findRuntime(t testing.TB, program string) ociruntime.Runtime {
	t.Helper()
	r, err := ociruntime.Find(t.Context(), program)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestCrun runs other tests of this package with crun: a few by default, and those that the variable
// MEZZO_TEST_CRUN matches if it is set. `MEZZO_TEST_CRUN=. go test -run TestCrun` runs them all.
//
// crun refuses a machine that has controllers in both cgroups v1 and v2. So the tests run in a mount namespace
// of their own, which lacks the second mount.
func TestCrun(t *testing.T) {
	if os.Getenv(runtimeVariable) != "" {
		return // this process is the child
	}
	testenv.NeedContainerd(t)
	testenv.NeedProgram(t, ociruntime.Crun)
	tests := cmp.Or(os.Getenv("MEZZO_TEST_CRUN"),
		"^Test(SwitchRuntime|Orphan|Submounts|Restrictions|LaunchRejectsSpec|CompiledFilter|LayerIsNotSynced|NullOfHost|MappedLayers)$")
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `umount /sys/fs/cgroup/unified 2>/dev/null; exec "$@"`, "sh",
		os.Args[0], "-test.run="+tests)
	cmd.Env = append(os.Environ(), runtimeVariable+"="+ociruntime.Crun)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS} // Go also makes all mounts private
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestSwitchRuntime checks that a container outlives a change of the runtime, in both directions. The restarted
// agent recovers it, runs a process in it, signals it and removes it. Only TestCrun gives it two runtimes.
func TestSwitchRuntime(t *testing.T) {
	if os.Getenv(runtimeVariable) == "" {
		return
	}
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	chosen, runc := b.runtime, findRuntime(t, ociruntime.Runc)
	// Each runtime keeps a container's state in a file that the other does not have.
	stateFiles := map[string]string{ociruntime.Runc: "state.json", ociruntime.Crun: "status"}
	for _, next := range []ociruntime.Runtime{runc, chosen} {
		s := b.spec(t, `trap "exit 7" TERM; echo ready; while :; do sleep 0.05; done`)
		if _, err := b.Launch(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(b.daemon.RuncRoot(), "mezzo", string(s.ID), stateFiles[b.runtime.Name])); err != nil {
			t.Errorf("%s did not start the container: %v", b.runtime.Name, err)
		}
		testenv.Until(t, "the command has set its trap", func() bool { return output(t, s, "stdout") != "" })

		b.runtime = next
		b.Containerizer = b.restart(t)
		if taken, _, err := b.Recover(t.Context(), []ids.ContainerID{s.ID}); err != nil || len(taken) != 1 {
			t.Fatalf("with %s: recovered %v, %v", next.Name, taken, err)
		}
		code, stdout, stderr := execTestbed{b, t.Context(), s.ID}.run(t, shellExec("cat /proc/self/oom_score_adj"), nil)
		// The process starts with 0, and then gets its container's score. That is 1 if an old crun has created the container.
		if stdout != "0\n" && stdout != "1\n" {
			t.Errorf("with %s: the OOM score of an exec: %d, %q, %q", next.Name, code, stdout, stderr)
		}
		if err := b.Signal(t.Context(), s.ID, syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if end, err := b.Wait(t.Context(), s.ID); err != nil || end.Code != 7 {
			t.Errorf("with %s: ended with %+v, %v; want code 7", next.Name, end, err)
		}
		if err := b.Destroy(t.Context(), s.ID); err != nil {
			t.Error(err)
		}
	}
}

// TestSubmounts checks that a container in a user namespace never sees the files that a mount below its volume
// covers. It sees the mount, or its launch fails with the fix.
func TestSubmounts(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	volume, cover := t.TempDir(), t.TempDir()
	sub := filepath.Join(volume, "sub")
	if err := errors.Join(os.Mkdir(sub, 0o755), os.WriteFile(sub+"/covered", nil, 0o644), os.WriteFile(cover+"/mounted", nil, 0o644),
		unix.Mount(cover, sub, "", unix.MS_BIND, "")); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(sub, unix.MNT_DETACH)
	s := b.spec(t, "ls /v/sub; touch /v/sub/x 2>&1 | grep -o Read-only")
	s.Mounts = []containerizer.Mount{{Source: volume, Target: "/v", ReadOnly: true}}
	if b.runtime.DropsSubmounts() {
		if _, err := b.Launch(t.Context(), s); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "upgrade crun") {
			t.Errorf("launch: %v; want the advice to upgrade crun", err)
		}
		return
	}
	if _, stdout, stderr := b.run(t, s); stdout != "mounted\nRead-only\n" {
		t.Errorf("got %q, %q; want the mounted file, read-only", stdout, stderr)
	}
}

// TestRestrictions checks that mounts keep their options, and that containers lose the shim's protection from the
// OOM killer, with and without a user namespace.
func TestRestrictions(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	volume, ofHost := t.TempDir(), t.TempDir()
	if err := unix.Mount("tmpfs", ofHost, "tmpfs", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(ofHost, unix.MNT_DETACH)
	for name, edit := range map[string]func(*containerizer.Spec) (paths []string){
		"user namespace": func(*containerizer.Spec) []string { return []string{"/v", "/etc/hosts", "/dev/.mezzo"} },
		"host's users": func(s *containerizer.Spec) []string {
			s.Tenant = ""
			return []string{"/v", "/etc/hosts", "/dev/.mezzo"}
		},
		"host's files": func(s *containerizer.Spec) []string { s.Image, s.Mounts = "", nil; return []string{ofHost} },
	} {
		s := b.spec(t, "cat /proc/self/oom_score_adj /proc/self/mounts")
		s.Mounts = []containerizer.Mount{{Source: volume, Target: "/v", ReadOnly: true}}
		paths := edit(&s)
		_, stdout, _ := b.run(t, s)
		if !strings.HasPrefix(stdout, b.oomScore()+"\n") {
			t.Errorf("%s: the output does not begin with the OOM score %s: %.10q", name, b.oomScore(), stdout)
		}
		for _, path := range paths {
			if !regexp.MustCompile(" " + path + ` \S+ ro,nosuid,nodev`).MatchString(stdout) {
				t.Errorf("%s: %s is not mounted ro,nosuid,nodev:\n%s", name, path, stdout)
			}
		}
	}
}

// TestCompiledFilter checks that a container gets exactly the filter that crun compiles from its own profile, and that
// an old crun compiles each profile once. Capabilities change the default profile.
func TestCompiledFilter(t *testing.T) {
	if os.Getenv(runtimeVariable) == "" {
		return
	}
	b := newMappedTestbed(t)
	compiled := map[string]string{} // by capability
	for _, capability := range []string{"CAP_NET_RAW", "CAP_SYS_ADMIN", "CAP_NET_RAW", "CAP_SYS_ADMIN"} {
		s := b.spec(t, "exec sleep 1000")
		s.Capabilities = []string{capability}
		b.launchUntilCleanup(t, s)
		const try = "grep Seccomp: /proc/1/status /proc/self/status | grep -c 2; busybox unshare -U true"
		code, stdout, stderr := execTestbed{b, t.Context(), s.ID}.run(t, shellExec(try), nil)
		if allowed := code == 0; stdout != "2\n" || allowed != (capability == "CAP_SYS_ADMIN") {
			t.Errorf("%s: code %d, %q, %q; want two confined processes, and unshare only with SYS_ADMIN", capability, code, stdout, stderr)
		}
		if !b.runtime.RecompilesSeccomp() {
			continue
		}
		filter, err := os.ReadFile(filepath.Join(b.daemon.RuncRoot(), "mezzo", string(s.ID), "seccomp.bpf"))
		if err != nil {
			t.Fatal(err)
		}
		stored, err := b.daemon.Client().ContainerService().Get(namespaces.WithNamespace(t.Context(), "mezzo"), string(s.ID))
		if err != nil {
			t.Fatal(err)
		}
		first, known := compiled[capability]
		if given := strings.Contains(string(stored.Spec.GetValue()), "seccomp_bpf_data"); given != known || known && first != string(filter) {
			t.Errorf("%s: compiled before: %v, given to crun: %v, the same filter: %v", capability, known, given, first == string(filter))
		}
		compiled[capability] = string(filter)
	}
}

// oomScore returns the oom_score_adj of an ordinary container.
func (b *testbed) oomScore() string {
	if b.runtime.IgnoresZeroOOMScore() {
		return "1"
	}
	return "0"
}

// runtimePath returns the path of the testbed's runtime.
func (b *testbed) runtimePath(t testing.TB) string {
	t.Helper()
	path, err := exec.LookPath(cmp.Or(b.runtime.Path, b.runtime.Name))
	if err != nil {
		t.Fatal(err)
	}
	return path
}
