package status

import (
	"slices"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/webhooks"
	"mezzo/orchestrator/core/state"
)

// blockedCause explains a blocked launch to a webhook, which must not get the message of a task.
const blockedCause = "its agents lack something that it needs, such as disk space or its image"

// blockedMessage describes a slot for which IsBlocked is true.
func blockedMessage(sl *state.Slot) Message {
	w, s := sl.LaunchWait(), sl.Service
	next := "the next attempt is under way"
	if sl.NotBefore.After(s.Store.Now) {
		next = "next attempt in " + timeUntil(s, sl.NotBefore)
	}
	return Message{w.Why + "; " + next, reasons.Retrying, w.Why}
}

// BlockedAlert returns the alert for a workload whose launches have been blocked for long. command shows the cause.
func BlockedAlert(subject, title, command string) webhooks.Alert {
	return webhooks.Alert{
		Topic: webhooks.BlockedLaunch, Subject: "The wait of " + subject, Title: title + " can't start, and keeps trying",
		Cause: blockedCause, Next: "run `" + command + "`",
	}
}

// BlockedAlerts returns an alert for each service or job of a project whose launches have been blocked for long.
func (rep *Reporter) BlockedAlerts() (all []webhooks.Alert) {
	waitsLong := func(sl *state.Slot) bool { return sl.Wait.IsLong() && sl.IsBlocked() }
	rep.store.EachService(func(s *state.Service) {
		if !s.Removed && !s.Stopped() && slices.ContainsFunc(s.Slots, waitsLong) {
			all = append(all, BlockedAlert(s.Title(), s.Title(), "mezzo describe "+s.Title()))
		}
	})
	return all
}
