package core

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"mezzo/api/ids"
	"mezzo/api/labels"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/network/request"
	"mezzo/api/reasons"
)

// TestPortChecks checks which tasks have their ports checked, and that only a new result causes a status update.
func TestPortChecks(t *testing.T) {
	for project, want := range map[string][]string{
		"shop": {`3s: "closed" in update 1`, `6.75s: "closed" in update 1`, `11.4375s: "closed" in update 1`, `16.4375s: "" in update 2`},
		"":     nil,
	} {
		c, now := newTestCore(), epoch
		c.Step(now, Attached{&link.Welcome{AgentId: ids.AgentID("a").Proto()}})
		c.Step(now, runTask(&link.RunTask{
			Framework: &v1.FrameworkInfo{Id: ids.FrameworkID("f").Proto(), User: new("u")},
			Task: &v1.TaskInfo{
				TaskId: ids.TaskID("t").Proto(), AgentId: ids.AgentID("a").Proto(), Command: &v1.CommandInfo{Value: new("x")},
				Container: &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), NetworkInfos: []*v1.NetworkInfo{{Name: new("mezzo")}}},
				Labels: &v1.Labels{Labels: []*v1.Label{
					{Key: new(labels.Project), Value: &project}, {Key: new(request.LabelPublishLocal), Value: new("8080:80")},
				}},
			},
		}))
		e := c.live[0]
		c.Step(now, Launched{Container: e.container.id})
		c.Step(now, Detached{}) // so that no update is due again
		var got []string
		updates := 0
		for _, result := range []PortsChecked{{Missing: "closed"}, {Missing: "closed"}, {Unknown: true}, {}} {
			var due bool
			if now, due = c.NextWake(); !due {
				break
			}
			if !slices.ContainsFunc(c.Step(now, Tick{}), func(e Effect) bool { _, ok := e.(CheckPorts); return ok }) {
				t.Fatalf("no check at %v", now.Sub(epoch))
			}
			before := e.statuses[len(e.statuses)-1]
			result.Container = e.container.id
			result.Reason = reasons.ListensElsewhere
			c.Step(now, result)
			after := e.statuses[len(e.statuses)-1]
			if after != before {
				updates++
			}
			text := labels.Value(after.GetLabels(), labels.NotListening)
			if code := labels.ReasonOf(after); (code == reasons.ListensElsewhere) != (text != "") {
				t.Errorf("%q has the reason code %q", text, code)
			}
			got = append(got, fmt.Sprintf("%v: %q in update %d", now.Sub(epoch).Round(time.Microsecond), text, updates))
		}
		if !slices.Equal(got, want) {
			t.Errorf("project %q: got %q, want %q", project, got, want)
		}
	}
}
