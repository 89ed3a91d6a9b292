package browser

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

var (
	grep    = flag.String("grep", "", "run only the specs whose title matches this regular expression")
	stay    = flag.Bool("stay", false, "run no specs, and keep the cluster for again.sh")
	masters = flag.Int("masters", 3, "the number of masters; with 1, the failover is not tested")
)

// longTag marks the specs that wait for one of the cluster's longer timeouts.
const longTag = "@long"

func TestBrowser(t *testing.T) { browse(t, "--grep="+*grep, "--grep-invert="+longTag) }

func TestLongBrowser(t *testing.T) {
	testenv.Long(t)
	browse(t, "--grep="+longTag)
}

// browse starts a cluster, and runs the specs that Playwright's flags select.
func browse(t *testing.T, flags ...string) {
	native.Binary(t)
	testenv.NeedProgram(t, "chromium-headless-shell", "npm")
	installPlaywright(t)
	netns.Run(t, func(n *netns.Network) {
		c := startCluster(t, n)
		config := filepath.Join(n.Dir, "cluster.json")
		text, err := json.Marshal(c.description)
		check(t, err)
		check(t, os.WriteFile(config, text, 0o600))
		done := make(chan error, 1)
		go func() { done <- runSpecs(t, config, flags) }()
		for {
			select {
			case fault := <-c.faults: // only the test's goroutine may inject them
				fault()
			case err := <-done:
				check(t, err)
				return
			}
		}
	})
}

// runSpecs runs Playwright on the cluster that a file describes. With -stay, it waits for a signal instead.
func runSpecs(t *testing.T, config string, flags []string) error {
	if *stay {
		ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		t.Log("the cluster is ready for again.sh")
		<-ctx.Done()
		return nil
	}
	results := filepath.Join(filepath.Dir(config), "results") // screenshots of failures
	cmd := exec.CommandContext(t.Context(), "node_modules/.bin/playwright", append([]string{"test", "--output=" + results}, flags...)...)
	cmd.Env = append(os.Environ(), "MEZZO_CLUSTER="+config)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	return cmd.Run()
}

// installPlaywright installs the packages of package-lock.json, unless it has done that before. It also reads the
// specs, so that `go test` does not reuse a result after they have changed.
func installPlaywright(t *testing.T) {
	specs, _ := filepath.Glob("specs/*")
	for _, name := range append(specs, "playwright.config.ts", "chromium.mjs") {
		_, err := os.ReadFile(name)
		check(t, err)
	}
	const stamp = "node_modules/installed.json"
	lock, err := os.ReadFile("package-lock.json")
	check(t, err)
	if installed, _ := os.ReadFile(stamp); bytes.Equal(installed, lock) {
		return
	}
	if out, err := exec.CommandContext(t.Context(), "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund").CombinedOutput(); err != nil {
		t.Fatalf("npm ci: %v\n%s", err, out)
	}
	check(t, os.WriteFile(stamp, lock, 0o644))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
