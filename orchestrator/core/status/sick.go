package status

import (
	"mezzo/api/mezzo/webhooks"
	"mezzo/api/wire/condition"
	"mezzo/orchestrator/core/state"
)

// SickAgents returns an alert for each agent. Nobody knows the conditions of one that does not answer, or has not reconnected yet.
func (rep *Reporter) SickAgents() (all []webhooks.Alert) {
	k := &rep.store.Cluster
	if !k.Known {
		return []webhooks.Alert{{Topic: webhooks.SickAgent, Verdict: webhooks.Unknown}}
	}
	for _, e := range k.Expired {
		subject := "Agent " + e.Host
		all = append(all, webhooks.Alert{
			Topic: webhooks.SickAgent, Subject: subject, Verdict: webhooks.Bad, Cause: "its certificate has expired", Next: condition.Rejoin(e.Host),
			Title: subject + " takes no new tasks, because it reports " + condition.CertificateExpired,
		})
	}
	for _, n := range k.Sorted() {
		a := webhooks.Alert{Topic: webhooks.SickAgent, Subject: "Agent " + n.Host, Verdict: webhooks.Unknown}
		switch {
		case n.Expired:
			continue
		case len(n.Faults) > 0:
			a.Verdict, a.Since = webhooks.Bad, n.SickSince
			a.Title = a.Subject + " takes no new tasks, because it reports " + condition.Types(n.Faults)
			a.Cause, a.Next = condition.Messages(n.Faults), "an admin must repair the machine; the agent then recovers by itself"
		case n.TakesTasks():
			a.Verdict, a.Title = webhooks.Good, a.Subject+" takes new tasks again"
		case n.State == state.Unlisted:
			continue
		}
		all = append(all, a)
	}
	return all
}
