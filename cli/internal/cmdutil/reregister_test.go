package cmdutil

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/client"
)

// TestListWaitsForAgents checks that a list of tasks that is requested just after a failover contains the tasks of all live agents.
func TestListWaitsForAgents(t *testing.T) {
	var lookups atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/views/lookup":
			_ = json.NewEncoder(w).Encode(views.Lookup{Reconnecting: int(2 - lookups.Add(1))})
		case "/views/tasks":
			list := views.List[views.Task]{Incomplete: "1 agent has not reregistered"}
			if lookups.Load() >= 2 {
				list = views.List[views.Task]{Items: []views.Task{{ID: "web"}}}
			}
			_ = json.NewEncoder(w).Encode(list)
		}
	}))
	defer s.Close()
	masters := KnownMasters(func() []string { return []string{s.Listener.Addr().String()} })
	op := &Operator{LeaderTimeout: time.Minute}
	op.Client = client.New(client.Config{Masters: masters, HTTP: s.Client(), LeaderTimeout: time.Minute})
	list, err := ReadRows[views.Task](t.Context(), op, ListFlags{}, "tasks", nil)
	if err != nil || list.Incomplete != "" || len(list.Items) != 1 {
		t.Errorf("got %+v, %v", list, err)
	}
}
