package views

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"mezzo/api/mezzo/services"
)

// TestDetailsOfBacklog checks that an answer has the present reason of a job in a backlog, and admits it if the team gives none.
func TestDetailsOfBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs, why := &services.Backlog{}, ""
		jobs.Set("deep", services.QueuedJob{Name: "deep"})
		s, _, resign := leadWith(t, 1, Config{
			Waiting: func(context.Context) []services.WaitingTask {
				return []services.WaitingTask{{Framework: "services-lab", Team: "lab", ID: "first", Backlog: jobs}}
			},
			DescribeWaiting: func(ctx context.Context, team string, ids []string) []services.WaitingTask {
				if why == "" { // The team is busy.
					<-ctx.Done()
					return nil
				}
				return []services.WaitingTask{{Team: team, ID: ids[0], Why: why}}
			},
		})
		defer resign()
		for _, step := range [][2]string{{"on hold", "on hold"}, {"no room", "no room"}, {"", "has not said why it waits"}} {
			why = step[0]
			if body := get(s, "task?id=deep&current=true").Body.String(); !strings.Contains(body, step[1]) {
				t.Errorf("%q is missing from %s", step[1], body)
			}
		}
	})
}
