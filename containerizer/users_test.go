package containerizer

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// TestRaise checks that raiseRlimits adds the rlimits that stand in for a capability, without
// overriding a limit that the task has set itself.
func TestRaise(t *testing.T) {
	chosen := specs.POSIXRlimit{Type: "RLIMIT_NICE", Soft: 30, Hard: 30}
	p := specs.Process{Rlimits: []specs.POSIXRlimit{chosen}}
	raiseRlimits(&p, []string{"CAP_SYS_NICE", "CAP_KILL"})
	if d := cmp.Diff([]specs.POSIXRlimit{chosen, {Type: "RLIMIT_RTPRIO", Soft: 99, Hard: 99}}, p.Rlimits); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}
