package e2e

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// TestCrun restarts an agent with --oci_runtime=crun while runc's container runs. That container must survive,
// and new ones must be confined and limited as with runc.
func TestCrun(t *testing.T) {
	testenv.Long(t)
	s := setup(t).secondCluster(t, "crun")
	crun := s.installCrun(t)
	start := func(flags ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
		defer cancel()
		if err := s.start(ctx, installDir, append(flags, "--containerd=private")...); err != nil {
			t.Fatal(err)
		}
	}
	start()
	t.Cleanup(func() {
		if err := s.stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	small := []string{"--cpus=0.1", "--mem=32"}
	old := s.startTask(t, "by-runc", small, "sleep", "3600")
	processes := "cat " + s.cgroup(t, old) + "/ctr/cgroup.procs"
	before := s.sh(t, processes)

	s.killHard(t)
	start("--oci_runtime=" + crun)
	fresh := s.startTask(t, "by-crun", small, "sleep", "3600")
	// The shim writes the name of its runtime into its directory.
	if got := s.sh(t, "head -1 /run/mezzo/*/state/*/mezzo/"+filepath.Base(s.cgroup(t, fresh))+"/runtime"); got != crun {
		t.Errorf("the new container's runtime is %q, want %s", got, crun)
	}
	if now := s.sh(t, processes); now != before || before == "" {
		t.Errorf("the old task's processes were %q and are now %q", before, now)
	}
	for _, name := range []string{"by-runc", "by-crun"} {
		if r := s.mezzo(t, "exec", name, "--", "echo", "inside"); r.stdout != "inside\n" {
			t.Errorf("exec in %s: %+v", name, r)
		}
	}
	s.kill(t, old)
	s.kill(t, fresh)

	s.checkConfinement(t)
	s.checkUserNamespace(t)
	s.checkMemoryLimit(t)
	// The agent's containerd is protected from the OOM killer, and its containers must not inherit that.
	if r := s.mezzo(t, "exec", "neighbour", "--", "cat", "/proc/1/oom_score_adj", "/proc/self/oom_score_adj"); r.code != 0 ||
		strings.Contains(r.stdout, "-") {
		t.Errorf("OOM scores of a task and an exec: %+v", r)
	}
	// Only the cgroup keeps root from opening this device, /dev/loop-control.
	device := s.work + "-device"
	s.sh(t, "rm -f "+device+"; mknod "+device+" c 10 237")
	if r := s.mezzo(t, "run", "--quiet", "--host-files", "--", "sh", "-c", "true >>"+device); !strings.Contains(r.stderr, "not permitted") {
		t.Errorf("a task opened a device that it was not given: %+v", r)
	}
}

// installCrun copies this machine's crun to the node, with the libraries that the node lacks, and returns its path.
func (s *suite) installCrun(t *testing.T) string {
	t.Helper()
	local, err := exec.LookPath("crun")
	if err != nil {
		t.Fatalf("%v: run test/e2e/vm/host-deps.sh", err)
	}
	libraries, err := exec.CommandContext(t.Context(), "ldd", local).Output()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
	defer cancel()
	files := map[string]string{local: installDir + "/crun"}
	for _, word := range strings.Fields(string(libraries)) { // "libyajl.so.2 => /lib/libyajl.so.2 (0x7f…)"
		if strings.HasPrefix(word, "/") && s.sh(t, "test -e "+word+" || echo missing") != "" {
			files[word] = word
		}
	}
	for from, to := range files {
		if err := s.node.Push(ctx, from, to); err != nil {
			t.Fatal(err)
		}
	}
	return files[local]
}
