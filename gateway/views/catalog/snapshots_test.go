package catalog

import (
	"slices"
	"testing"

	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/api/mezzo/webhooks"
)

// TestDefaultSnapshotsNeedAttentionOnce checks that the volumes with default snapshots share one problem for each cause, and one alert.
func TestDefaultSnapshotsNeedAttentionOnce(t *testing.T) {
	c := newCluster(1)
	var o ExternalState
	for i, state := range []api.VolumeProtection{
		api.VolumeNoSpace, api.VolumeNoMachine, api.VolumeNoSpace, api.VolumeNoSpace, api.VolumeSaved, api.VolumePending,
	} {
		name := string(rune('a' + i))
		o.Volumes = append(o.Volumes, api.Volume{ID: name, Name: name, Team: "shop", Protection: state, ByDefault: true})
	}
	titles := func(vis *Visibility) (all []string) {
		for _, p := range c.Attention(vis, &Query{}, o).Problems {
			all = append(all, p.Title)
		}
		return all
	}
	want := []string{"b lacks snapshots: no second machine", "a and 2 more volumes lack snapshots: no disk space"}
	if got := titles(admin()); !slices.Equal(got, want) {
		t.Errorf("an admin sees %q, want %q", got, want)
	}
	if got := titles(tenant("eve")); len(got) > 0 {
		t.Errorf("another team sees %q", got)
	}
	if got := Alerts(o, services.FailedJobs{}); len(got) != 1 || got[0].Verdict != webhooks.Bad {
		t.Errorf("the alerts are %+v, want one bad one", got)
	}
	o.Repository = &repository.Status{Local: true}
	if got := titles(admin()); !slices.Equal(got, want[1:]) {
		t.Errorf("the user of a local cluster sees %q, want %q", got, want[1:])
	}
	o.Repository = &repository.Status{Warnings: []repository.Warning{{Kind: repository.OneMachineWarning, Message: "One machine"}}}
	if got := titles(admin()); len(got) != 2 || slices.Contains(got, want[0]) {
		t.Errorf("the admin of one machine sees %q, want that only once", got)
	}
}
