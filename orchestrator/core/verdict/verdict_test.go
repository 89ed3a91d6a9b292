package verdict

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mezzo/reasons"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
)

// judgePlan returns the outcome and the reason for a plan that has one action for each service, all with version 1.
func judgePlan(waited time.Duration, actions []api.Action, services ...api.Service) string {
	w := &api.Wait{Seconds: waited.Seconds()}
	for i, s := range services {
		w.Changes = append(w.Changes, api.Awaited{Service: s.Name, Action: actions[i], Version: 1})
	}
	v := Judge(time.Unix(0, 0), w, &api.Project{Services: services}, nil)
	return fmt.Sprint(v.Outcome, " ", strings.Join(v.Reason, "\n"))
}

func TestChanges(t *testing.T) {
	for name, row := range map[string]struct {
		action  api.Action // of a change to version 2
		state   api.State
		version uint64 // of the rollout
		outcome api.Outcome
		want    api.Outcome
	}{
		"healthy, but still monitored":      {api.Update, api.Healthy, 2, api.InProgress, api.InProgress},
		"updated":                           {api.Update, api.Healthy, 2, api.Succeeded, api.Succeeded},
		"healthy in the old version":        {api.Update, api.Healthy, 2, api.RolledBack, api.RolledBack},
		"a repeated command":                {api.Unchanged, api.Healthy, 2, api.RolledBack, api.RolledBack},
		"replaced by a concurrent update":   {api.Update, api.Healthy, 3, api.Succeeded, api.GaveUp},
		"undone by a concurrent rollback":   {api.Update, api.Healthy, 1, api.Succeeded, api.GaveUp},
		"stopped meanwhile":                 {api.Update, api.Stopped, 2, api.InProgress, api.GaveUp},
		"no capacity for the new replicas":  {api.Adjust, api.Waiting, 2, api.GaveUp, api.GaveUp},
		"an earlier update was rolled back": {api.Adjust, api.Healthy, 3, api.RolledBack, api.Succeeded},
		"updated, but not healthy yet":      {api.Update, api.Degraded, 2, api.Succeeded, api.InProgress},
		"its tasks are stopping":            {api.Remove, api.Removing, 2, api.Succeeded, api.InProgress},
		"it has stopped":                    {api.StopTasks, api.Stopped, 2, api.Succeeded, api.Succeeded},
		"started again":                     {api.StopTasks, api.Healthy, 2, api.Succeeded, api.GaveUp},
	} {
		s := api.Service{State: row.state, Version: row.version, Rollout: &api.Rollout{Version: row.version, Outcome: row.outcome}}
		w := &api.Wait{Changes: []api.Awaited{{Action: row.action, Version: 2}}}
		v := Judge(time.Unix(0, 0), w, &api.Project{Services: []api.Service{s}}, nil)
		if got := v.Changes[0]; got.Outcome != row.want || got.Reason == "" || (v.Outcome == api.Succeeded) != (row.want == api.Succeeded) {
			t.Errorf("%s: got %+v and %s, want %s", name, got, v.Outcome, row.want)
		}
	}
}

// TestClosedPortEndsTheWait checks that a plan does not wait for a port that the rollout has not waited for.
func TestClosedPortEndsTheWait(t *testing.T) {
	for reason, want := range map[reasons.Code]string{reasons.ListensElsewhere: "succeeded ", reasons.Retrying: "in_progress "} {
		s := api.Service{State: api.Degraded, Reason: reason, Rollout: &api.Rollout{Version: 1, Outcome: api.Succeeded}}
		if got := judgePlan(0, []api.Action{api.Update}, s); got != want {
			t.Errorf("%s: got %q, want %q", reason, got, want)
		}
		s.Desired = 1
		if s.OnlyClosedPort() { // The closed port of a host name keeps its replica from being ready.
			t.Errorf("%s: a service without a ready replica counts as well", reason)
		}
	}
}

// TestRebalance checks that a task that has not moved fails only the plan that has tried to move it.
func TestRebalance(t *testing.T) {
	s := api.Service{State: api.Healthy, Rollout: &api.Rollout{}, Tasks: []api.Task{{ID: "t", Ready: true, Moving: true}}}
	w, p := &api.Wait{Changes: []api.Awaited{{Action: api.Adjust, Version: 1}}}, &api.Project{Services: []api.Service{s}}
	first := Judge(time.Unix(0, 0), w, p, nil)
	s.Tasks[0].Moving = false
	later := Judge(time.Unix(0, 0), w, p, nil)
	w.Moving = first.Moving
	if last := Judge(time.Unix(0, 0), w, p, nil); first.Outcome != api.InProgress || last.Outcome != api.GaveUp || later.Outcome != api.Succeeded {
		t.Errorf("got %s and %s, and %s for a later plan", first.Outcome, last.Outcome, later.Outcome)
	}
}

// TestUnchangedServices judges a plan that updates web, or changes nothing, beside another service in various states.
func TestUnchangedServices(t *testing.T) {
	done, rolling := &api.Rollout{Version: 1, Outcome: api.Succeeded}, &api.Rollout{Version: 1, Outcome: api.InProgress}
	running := api.Service{Mode: "job", State: api.Starting, NextRun: time.Unix(1, 0), Rollout: done}
	lost := api.Service{State: api.Degraded, Desired: 1, Rollout: done, Tasks: []api.Task{{State: "TASK_UNKNOWN"}}}
	restarting := api.Service{State: api.Degraded, Desired: 1, Rollout: done, Tasks: []api.Task{{State: "TASK_STARTING"}}}
	unplaced := api.Service{State: api.Waiting, Desired: 1, Rollout: rolling}
	for name, row := range map[string]struct {
		web, action api.Action // the second is that of the other service
		other       api.Service
		want        string
	}{
		"a scheduled run":                 {api.Update, api.Unchanged, running, "succeeded"},
		"a scheduled run, and no change":  {api.Unchanged, api.Unchanged, running, "succeeded"},
		"a scheduled run of a new policy": {api.Unchanged, api.Adjust, running, "succeeded"},
		"an earlier rollout":              {api.Update, api.Unchanged, unplaced, "succeeded"},
		"a repeat during a rollout":       {api.Unchanged, api.Unchanged, unplaced, "in_progress"},
		"a repeat during a restart":       {api.Unchanged, api.Unchanged, restarting, "in_progress"},
		"a restart":                       {api.Update, api.Unchanged, restarting, "succeeded"},
		"no ready replica":                {api.Update, api.Unchanged, lost, "failed other is down"},
		"no ready replica, and no change": {api.Unchanged, api.Unchanged, lost, "failed other is down"},
		"a short life in a crash loop": {
			api.Update, api.Unchanged, api.Service{State: api.Failing, Desired: 1, Ready: 1, Failing: 1, Rollout: done},
			"failed other is down or keeps failing",
		},
		"some replicas are ready": {
			api.Update, api.Unchanged, api.Service{State: api.Degraded, Desired: 2, Ready: 1, Rollout: done}, "succeeded",
		},
	} {
		row.other.Name = "other"
		web := api.Service{Name: "web", State: api.Healthy, Desired: 1, Ready: 1, Rollout: done}
		if got := judgePlan(returnTime, []api.Action{row.web, row.action}, web, row.other); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

// TestSuccessNeedsServedSites checks that no command succeeds while a host name leads to no ready replica.
func TestSuccessNeedsServedSites(t *testing.T) {
	done, rolling := &api.Rollout{Version: 1, Outcome: api.Succeeded}, &api.Rollout{Version: 1, Outcome: api.InProgress}
	live := []api.Task{{State: "TASK_RUNNING"}}
	healthy := api.Service{State: api.Healthy, Desired: 1, Ready: 1, UpToDate: 1, Rollout: done}
	closed := api.Service{State: api.IsDown, Desired: 1, Reason: reasons.NotListening, Rollout: done, Tasks: live}
	for name, row := range map[string]struct {
		other, action api.Action // the second is that of the site's service
		site          api.Service
		waited        time.Duration
		want          string
	}{
		"it serves":                 {api.Unchanged, api.Unchanged, healthy, returnTime, "succeeded"},
		"its port may just be shut": {api.Unchanged, api.Unchanged, healthy, 0, "in_progress"},
		"a closed port":             {api.Unchanged, api.Unchanged, closed, returnTime, "failed site is down"},
		"a closed port, aside":      {api.Update, api.Unchanged, closed, returnTime, "failed site is down"},
		"a restart": {
			api.Update, api.Unchanged, api.Service{State: api.IsDown, Desired: 1, Rollout: done, Tasks: live},
			returnTime, "in_progress",
		},
		"an earlier command adds the name": {
			api.Update, api.Unchanged, api.Service{State: api.Updating, Desired: 1, Ready: 1, Rollout: rolling},
			returnTime, "in_progress",
		},
		"it has exited with 0": {
			api.Update, api.Unchanged, api.Service{State: api.Completed, Desired: 1, Rollout: done},
			returnTime, "failed site is down",
		},
		"a move of its volume": {
			api.Update, api.Unchanged, api.Service{State: api.Waiting, Desired: 1, Interrupted: true, Rollout: done}, time.Hour, "in_progress",
		},
		"another service may still have the name": {
			api.Unchanged, api.Unchanged, api.Service{State: api.Waiting, Desired: 1, Ready: 1, UpToDate: 1, Rollout: done, Tasks: live},
			returnTime, "in_progress",
		},
		"it never gets ready": {
			api.Update, api.Unchanged, api.Service{State: api.IsDown, Desired: 1, Rollout: done, Tasks: live},
			time.Hour, "failed site made no progress",
		},
		"no replicas": {
			api.Update, api.Update, api.Service{State: api.Healthy, Rollout: done}, returnTime, "succeeded",
		},
	} {
		other := healthy
		other.Name, row.site.Name, row.site.Sites = "other", "site", []sites.Site{{Name: "shop.example"}}
		if got := judgePlan(row.waited, []api.Action{row.other, row.action}, other, row.site); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}
