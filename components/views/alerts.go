package views

import (
	"mezzo/api/services"
	api "mezzo/api/views"
	"mezzo/api/webhooks"
	"mezzo/components/views/catalog"
)

// Alerts judges the state of one team as /views/attention does, for its webhooks.
func Alerts(projects []services.Project, volumes []services.Volume, failed services.FailedJobs) []webhooks.Alert {
	o := catalog.ExternalState{Services: servicesOf(projects), Volumes: make([]api.Volume, len(volumes))}
	for i := range volumes {
		o.Volumes[i] = volumeOf(&volumes[i])
	}
	return catalog.Alerts(o, failed)
}
