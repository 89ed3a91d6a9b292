package core

import (
	"mezzo/api/mezzo/webhooks"
	"mezzo/orchestrator/core/status"
)

// BlockedLaunches returns an alert for each of the team's services and jobs whose launches have been blocked for long. All one-off jobs
// share one alert, because one cause can block thousands.
func (c *Core) BlockedLaunches() []webhooks.Alert {
	all := c.status.BlockedAlerts()
	if b := c.queue.Blocked(); b != nil {
		all = append(all, status.BlockedAlert("the queue", b.Title(), "mezzo queue "+b.ID))
	}
	return all
}
