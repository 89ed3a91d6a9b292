package status

import (
	"time"

	"mezzo/api/mezzo/webhooks"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/state"
)

// AvoidAlerts returns an alert for each agent that a workload avoids. command shows its failures.
func AvoidAlerts(now time.Time, failed *avoid.Record, title, command string) (all []webhooks.Alert) {
	for i := range failed.Agents {
		if e := &failed.Agents[i]; e.Avoids(now) {
			all = append(all, webhooks.Alert{
				Topic: webhooks.AvoidedAgent, Subject: "The failure of " + title + " on " + e.Host, Title: title + " avoids " + e.Host,
				Cause: e.Describe(), Next: "run `" + command + "`, and ask an admin to check " + e.Host,
			})
		}
	}
	return all
}

// Alerts returns an alert for each agent that a service or a job of a project avoids.
func (rep *Reporter) Alerts(now time.Time) (all []webhooks.Alert) {
	rep.store.EachService(func(s *state.Service) {
		if !s.FailedOn.Empty() && !s.Removed && !s.Stopped() {
			all = append(all, AvoidAlerts(now, &s.FailedOn, s.Title(), "mezzo describe "+s.Title())...)
		}
	})
	return all
}

// WithAgents adds to the text of a failure that the service has failed on every agent that it can use, or that it avoids one.
func (rep *Reporter) WithAgents(s *state.Service, text string) string {
	return join(text, rep.placer.DescribeFailed(&s.FailedOn, s.Current))
}
