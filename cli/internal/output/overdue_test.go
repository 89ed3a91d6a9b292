package output

import (
	"testing"

	"mezzo/api/mezzo/services"
)

// TestOverdueJob checks the row of an overdue job, also without its message, which `mezzo up` has printed before its table.
func TestOverdueJob(t *testing.T) {
	for message, want := range map[string]string{"no success": "overdue: no success; kill it", "": "overdue: it hangs; kill it"} {
		s := &services.Service{State: services.Running, Message: message, Overdue: &services.OverdueJob{Cause: "it hangs", Next: "kill it"}}
		if got := ServiceState(s) + ": " + messageOf(s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
