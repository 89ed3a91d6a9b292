package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/test/e2e/cluster"
)

// TestKernel runs the isolator tests that need root and a kernel with cgroups v2 and project
// quotas. They run on the first node and create their own cgroups and file systems, separate from
// those of any agent.
func TestKernel(t *testing.T) {
	for _, pkg := range []string{"cgroups2", "projquota"} {
		t.Run(pkg, func(t *testing.T) { testKernel(t, pkg) })
	}
}

// testKernel builds the test binary of isolator/<pkg>, copies it to the node and runs its TestRoot*
// tests.
func testKernel(t *testing.T, pkg string) {
	c := cluster.Require(t)
	root, err := cluster.Root()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), c.ScaleTimeout(2*time.Minute))
	defer cancel()
	bin := filepath.Join(t.TempDir(), pkg+".test")
	build := exec.CommandContext(ctx, "go", "test", "-c", "-tags", "root", "-o", bin, "./isolator/"+pkg)
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	remote := installDir + "/" + pkg + ".test"
	if err := c.Nodes[0].Push(ctx, bin, remote); err != nil {
		t.Fatal(err)
	}
	r, err := c.Nodes[0].Run(ctx, remote, "-test.v", "-test.run=^TestRoot")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("results:\n%s", strings.Join(regexp.MustCompile(`(?m)^--- .*`).FindAllString(r.Stdout, -1), "\n"))
	anySkipped := strings.Contains(r.Stdout, "--- SKIP")
	anyPassed := strings.Contains(r.Stdout, "--- PASS")
	if r.Code != 0 || anySkipped || !anyPassed {
		t.Errorf("code %d, want 0 and no test skipped\n%s%s\nfailed or skipped:\n%s", r.Code, r.Stdout, r.Stderr, failedOrSkipped(r.Stdout))
	}
}

// failedOrSkipped extracts the output of the failed and skipped top-level tests from verbose test
// output. testKernel repeats it at the end of its report, where readers look first.
func failedOrSkipped(out string) string {
	var report, current strings.Builder
	keepCurrent := false
	flush := func() {
		if keepCurrent {
			report.WriteString(current.String())
		}
		current.Reset()
		keepCurrent = false
	}
	for line := range strings.Lines(out) {
		// A name without a slash starts a new top-level test.
		if strings.HasPrefix(line, "=== RUN   ") && !strings.Contains(line, "/") {
			flush()
		}
		current.WriteString(line)
		keepCurrent = keepCurrent || strings.Contains(line, "--- FAIL") || strings.Contains(line, "--- SKIP") || strings.HasPrefix(line, "panic:")
	}
	flush()
	return report.String()
}
