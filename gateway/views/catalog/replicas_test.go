package catalog

import (
	"fmt"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
)

// TestEndedReplicas ends one task in each of the listed slots of a service, and checks what the overview makes of that.
func TestEndedReplicas(t *testing.T) {
	const team = services.FrameworkPrefix + "1"
	for _, row := range []struct {
		slots string
		state v1.TaskState
		want  string
	}{
		{"1234", failed, "failed: Replicas of shop/web have each ended once, log true"},
		{"1212", failed, "failed: shop/web has failed, log true"},
		{"1211", failed, "crash_loop: shop/web has failed 4 times in ten minutes, log true"},
		{"111", v1.TaskState_TASK_FINISHED, "crash_loop: shop/web keeps failing (restarts: 0), log true"},
	} {
		c := newCluster(1)
		c.framework(team).Info.Name = new(services.FrameworkName)
		c.framework(team).Info.Principal = new(teams.Principal(team))
		for i, slot := range row.slots {
			task := c.launch(team, "shop/web", fmt.Sprint("web", i), 0)
			task.Info.Labels = &v1.Labels{Labels: []*v1.Label{
				{Key: new(labels.Project), Value: new("shop")}, {Key: new(slotLabel), Value: new(string(slot))},
			}}
			c.end(task, row.state, 0, "")
		}
		c.pass(time.Second)
		x := Service{Ref: api.Ref{Kind: api.KindService, Name: "shop/web", Team: team}, State: "starting"}
		if row.state != failed {
			x.State = "failing"
		}
		var got string
		for _, p := range c.Attention(admin(), &Query{}, ExternalState{Services: []Service{x}}).Problems {
			got += fmt.Sprintf("%s: %s, log %t", p.Kind, p.Title, p.Target.MayReadFiles)
		}
		equal(t, row.slots, got, row.want)
	}
}
