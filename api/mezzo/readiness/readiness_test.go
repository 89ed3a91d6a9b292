package readiness

import (
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
)

// TestWhy sends findings through a status, and judges what arrives.
func TestWhy(t *testing.T) {
	for _, row := range []struct {
		findings  Findings
		unhealthy bool
		want      Cause
	}{
		{Findings{}, false, Ready},
		{Findings{Listening: "80", NotListening: "port 81", PortReason: reasons.ListensElsewhere}, false, Ready},
		{Findings{CheckReason: reasons.CommandNotFound}, true, CheckMissing},
		{Findings{Frozen: true}, true, Frozen},
		{Findings{Unopened: "80"}, true, Unhealthy},
		{Findings{Unopened: "80", Listening: "80", NotListening: "500", PortReason: reasons.ServerError}, false, ServerError},
		{Findings{Unopened: "80", Listening: "81", NotListening: "port 80", PortReason: reasons.ListensElsewhere}, false, ListensElsewhere},
		{Findings{Unopened: "80", Listening: "80"}, false, Unrouted},
		{Findings{Unopened: "80"}, false, NotListening},
	} {
		status := &v1.TaskStatus{}
		row.findings.AddTo(status)
		if got := Of(status); got != row.findings || got.Why(row.unhealthy) != row.want {
			t.Errorf("%+v arrives as %+v with the cause %d, want %d", row.findings, got, got.Why(row.unhealthy), row.want)
		}
	}
}
