package containerizer

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"

	"mezzo/isolator"
)

// TestDigestSurvivesUpgrades pins the digest, which running containers keep in a label. The expected value is the
// result of: printf '%s' '"busybox" true "sleep 1" [] "app" "/s" ""' | sha256sum
func TestDigestSurvivesUpgrades(t *testing.T) {
	const want = "9482a21f7bdb479a34f9d9e4202118a303c20cf64cf68445993810a3dbfedc96"
	s := Spec{ID: "c1", Image: "busybox", Shell: true, Value: "sleep 1", User: "app", Sandbox: "/s"}
	if got := s.digest(); got != want {
		t.Errorf("digest = %s, want %s", got, want)
	}
	s.Limits.PidsLimit, s.Env, s.ShmBytes = 7, []string{"NEW=1"}, 1
	if s.digest() != want {
		t.Error("an agent that plans other limits, variables or settings does not recognize its container")
	}
	s.Value = "sleep 2"
	if s.digest() == want {
		t.Error("another command has the same digest")
	}
}

// TestContainerLabelSurvivesUpgrades pins the names in labelContainer. The label lacks some limits and has an unknown one.
func TestContainerLabelSurvivesUpgrades(t *testing.T) {
	const label = `{"ID": "c1", "Limits": {"MemLimitBytes": 5, "Future": 1}, "DroppedCapabilities": ["ALL"], "Parent": "p",
		"Group": {"ID": "g", "BaseLimits": {"CPULimitMilli": 2}, "Uncounted": true}}`
	want := isolator.Container{
		ID: "c1", Limits: isolator.Limits{MemLimitBytes: 5}, DroppedCapabilities: []string{"ALL"}, Parent: "p",
		Group: &isolator.Group{ID: "g", BaseLimits: isolator.Limits{CPULimitMilli: 2}, Uncounted: true},
	}
	var got isolator.Container
	if err := json.Unmarshal([]byte(label), &got); err != nil || !cmp.Equal(got, want) {
		t.Errorf("error %v, difference:\n%s", err, cmp.Diff(want, got))
	}
}
