package containerizer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// TestRaiseRlimits checks that raiseRlimits adds the rlimits that stand in for a capability, without
// overriding a limit that the task has set itself.
func TestRaiseRlimits(t *testing.T) {
	setByTask := specs.POSIXRlimit{Type: "RLIMIT_NICE", Soft: 30, Hard: 30}
	p := specs.Process{Rlimits: []specs.POSIXRlimit{setByTask}}
	// CAP_SYS_NICE has no effect in a user namespace, so it is emulated with RLIMIT_NICE and with
	// RLIMIT_RTPRIO at 99, the highest real-time priority. CAP_KILL needs no rlimit.
	raiseRlimits(&p, []string{"CAP_SYS_NICE", "CAP_KILL"})
	if d := cmp.Diff([]specs.POSIXRlimit{setByTask, {Type: "RLIMIT_RTPRIO", Soft: 99, Hard: 99}}, p.Rlimits); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestMapLayers checks which directories get a mount. /proc stands for a layer on a mount of its own.
func TestMapLayers(t *testing.T) {
	dir := t.TempDir()
	one, twelve := dir+"/1/fs", dir+"/12/fs"
	if err := errors.Join(os.MkdirAll(one, 0o700), os.MkdirAll(twelve, 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ layers, wantMounts, want []string }{
		{[]string{one}, []string{one}, []string{"/new/fs"}},
		{[]string{twelve, one}, []string{dir}, []string{"/new/" + filepath.Base(dir) + "/12/fs", "/new/" + filepath.Base(dir) + "/1/fs"}},
		{[]string{"/etc", "/proc"}, []string{"/", "/proc"}, []string{"/new/etc", "/new/proc"}},
	} {
		var mounts []string
		got, err := mapLayers(tt.layers, func(dir string) (string, error) {
			mounts = append(mounts, dir)
			return filepath.Join("/new", filepath.Base(dir)), nil
		})
		if err != nil || !cmp.Equal(got, tt.want) || !cmp.Equal(mounts, tt.wantMounts) {
			t.Errorf("%q: got %q with the mounts %q, %v; want %q with %q", tt.layers, got, mounts, err, tt.want, tt.wantMounts)
		}
	}
}
