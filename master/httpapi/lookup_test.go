package httpapi

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/master/core"
)

// busyLoop is a Loop whose inbox is full.
type busyLoop struct{ Loop }

func (busyLoop) Inspect(string, func(*core.Core)) error { return errs.Exhausted }

// TestLookupFails checks that a call is rejected if the master is too busy to look up the agent or
// framework that it names. mayCall needs the lookup because ACLs match host names and principals,
// not IDs.
func TestLookupFails(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet})
	if err != nil {
		t.Fatal(err)
	}
	m := &operatorAPI{guard: g, loop: func() Loop { return busyLoop{} }}
	for _, call := range []*master.Call{
		{Type: master.Call_DRAIN_AGENT.Enum(), DrainAgent: &master.Call_DrainAgent{AgentId: &v1.AgentID{Value: new("a")}}},
		{Type: master.Call_TEARDOWN.Enum(), Teardown: &master.Call_Teardown{FrameworkId: &v1.FrameworkID{Value: new("f")}}},
	} {
		w := httptest.NewRecorder()
		if m.mayCall(w, httptest.NewRequest(http.MethodPost, "/api/v1", nil), call) {
			t.Errorf("%v: the call was authorized", call.GetType())
		}
		if w.Code != http.StatusServiceUnavailable {
			t.Errorf("%v: status %d, want 503", call.GetType(), w.Code)
		}
	}
}
