package status

import (
	"fmt"
	"time"

	"mezzo/orchestrator/core/outage"
	"mezzo/orchestrator/core/state"
)

// explainRecovery describes why package outage keeps a replica, or makes one wait. text may be empty, and quotes no program. check
// is the output of a failed check, if there is one. blamed is the name of a dependency, if that is the cause.
func explainRecovery(s *state.Service) (text, check, blamed string) {
	survey := outage.Survey{Service: s}
	var spared []*state.Task
	for _, sl := range s.Slots {
		if t := sl.Staying(); t != nil && t.IsSpared() && t.InContact() {
			spared = append(spared, t)
		} else if t == nil && !sl.Retired && !sl.Wants() {
			if w, waits := survey.Wait(sl); waits {
				return fmt.Sprintf("a replica waits until %s is %s, for at most %s", w.Service, w.Until, w.Limit), "", w.Service
			}
		}
	}
	if len(spared) == 0 {
		return "", "", ""
	}
	t := spared[0]
	text = fmt.Sprintf("task on %s fails its health check, but keeps running", t.Host)
	if len(spared) > 1 {
		text = fmt.Sprintf("%d tasks fail their health checks, but keep running", len(spared))
	}
	spare, down := survey.Spares(t)
	switch {
	case !spare:
		text += " for two more attempts"
	case down != "":
		text += fmt.Sprintf(", because the dependency %s is down", down)
	default:
		text += ", because no other replica is ready; look at what they depend on"
	}
	return text, t.LastCheck, down
}

func timeUntil(s *state.Service, at time.Time) string {
	return at.Sub(s.Store.Now).Round(time.Second).String()
}
