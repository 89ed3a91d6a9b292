package containerizer_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"mezzo/containerizer"
)

// volatileMount matches the options of an overlay that Linux never syncs. Recent kernels print "fsync=volatile".
var volatileMount = regexp.MustCompile(`[,=]volatile\b`)

// TestLayerIsNotSynced checks that a container's root is mounted so that its unmount does not sync the agent's disk, and that
// its volume and its sandbox are not. It does not look at dirty pages, because any program of the machine may sync them.
func TestLayerIsNotSynced(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	for _, tenant := range []string{"role somebody", ""} { // with and without a user namespace
		s := b.spec(t, "echo data > /file && busybox sync /file && cat /proc/self/mounts")
		s.Tenant, s.Mounts = tenant, []containerizer.Mount{{Source: t.TempDir(), Target: "/v"}}
		end, stdout, stderr := b.run(t, s)
		var unsynced []string
		for line := range strings.Lines(stdout) {
			if volatileMount.MatchString(line) {
				unsynced = append(unsynced, strings.Fields(line)[1])
			}
		}
		if end.Code != 0 || len(unsynced) != 1 || unsynced[0] != "/" {
			t.Errorf("tenant %q: code %d, %q; the volatile mounts are %q, want only the root", tenant, end.Code, stderr, unsynced)
		}
	}
}

// TestLayerIsMountedAgain checks that a launch can mount its layer a second time, which Linux refuses for a volatile
// overlay. The runtime fails at its first attempt, when the layer is already mounted.
func TestLayerIsMountedAgain(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	failed, wrapper := b.dir+"/failed", b.dir+"/runtime"
	script := "#!/bin/sh\ncase \" $* \" in *' create '*) mkdir " + failed + " 2>/dev/null && exit 1;; esac\nexec " + b.runtimePath(t) + ` "$@"`
	if err := os.WriteFile(wrapper, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	b.runtime.Path = wrapper
	b.Containerizer = b.restart(t)
	if end, stdout, _ := b.run(t, b.spec(t, "echo ok")); end.Code != 0 || stdout != "ok\n" {
		t.Errorf("end %+v, output %q", end, stdout)
	}
	if _, err := os.Stat(failed); err != nil {
		t.Errorf("the first attempt did not fail: %v", err)
	}
}
