package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	api "mezzo/api/mezzo/services"
)

// serveTeamWatch sends a line after each change of a team, until the client leaves, may no longer see the team, or the term ends.
func (h *handler) serveTeamWatch(w http.ResponseWriter, r *http.Request) (any, error) {
	scope := api.Scope{Team: r.URL.Query().Get("team")}
	if err := h.authorize(r, &scope, access.ViewServices); err != nil {
		return nil, err
	}
	if scope.Team == api.AllTeams {
		return nil, fmt.Errorf("name one team, with ?team=: %w", errs.Invalid)
	}
	done, err := h.deps.Budget.OpenStream(guard.Account(r.Context()))
	if err != nil {
		return nil, err
	}
	defer done()
	changed, stop := h.Tenants.WatchTeam(scope.Team)
	defer stop()
	intake.EndTurn(r.Context())
	control, lines := http.NewResponseController(w), json.NewEncoder(w)
	_ = control.SetReadDeadline(time.Time{}) // the stream outlasts it
	w.Header().Set("Content-Type", "application/x-ndjson")
	heartbeat := time.NewTicker(api.HeartbeatInterval)
	defer heartbeat.Stop()
	var awaited <-chan struct{} // nil during a rest
	var rested <-chan time.Time
	for line, began := (api.TeamUpdate{Changed: true}), time.Now(); ; {
		if !h.Tenants.Visible(guard.Caller(r.Context()), scope.Team) || lines.Encode(line) != nil || control.Flush() != nil {
			return nil, nil
		}
		if line.Changed {
			awaited, rested = nil, time.After(api.WatchRest(time.Since(began)))
		}
		for isDue := false; !isDue; {
			select {
			case <-rested:
				awaited = changed
			case <-awaited:
				line.Changed, isDue = true, true
			case <-heartbeat.C:
				line.Changed, isDue = false, true
			case <-r.Context().Done():
				return nil, nil
			case <-h.Done:
				return nil, nil
			}
		}
	}
}
