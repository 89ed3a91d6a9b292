package containerizer

import (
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
