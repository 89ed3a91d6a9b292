package master

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// TestLookupFails checks that a call is rejected if the master is too busy to look up the agent or
// framework that it names. mayCall needs the lookup because ACLs match host names and principals,
// not IDs. Lookups are requests to the event loop, which never runs here, so its inbox stays full.
func TestLookupFails(t *testing.T) {
	cfg := Config{IP: "127.0.0.1"}
	cfg.SetDefaults()
	m, err := New(cfg, Deps{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer m.listener.Close()
	for range inboxSize {
		m.loop().inbox <- request{}
	}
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
