package project

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/resolve"
)

// TestUpCheck runs without logins and without an HTTP client, so any contact with a cluster would panic.
func TestUpCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	const good = "name: shop\nservices:\n  a: {image: a, container_name: aa}\n  b: {image: b, container_name: bb, user: me}\n"
	for _, row := range []struct{ file, args, stdout, stderr, err string }{
		{good, "--check", `Honoured:
  a  image
  b  image, user

Adapted:
  a, b  container_name: it is a further DNS name of the service; tasks have IDs of their own

--verbose also lists how a cluster differs from Docker Compose in general.

compose.yaml: project shop`, "", ""},
		{good, "--check --verbose", "\nDiffers from Docker Compose (see docs/reference/compose.md):\n  a, b  ", "", ""},
		{good, "--check", "\n\ncompose.yaml: project shop, 2 services, nothing refused.\n", "", ""},
		{good, "--check -o json", `"admitted": true`, "", ""},
		{good + "  c: {image: c, pid: host, uts: host}", "--check -o json", `"admitted": false`, "", "2 problems to fix"},
		{good + "  c: {image: c, pid: host}", "", "", "Refused:\n  c  pid: ", "1 problem to fix; nothing has changed"},
		{good, "--check -d --build --wait --remove-orphans --project-name=blog", "project blog", "", ""},
		{good, "--check b", "project shop, 1 service,", "", ""},
		{good + "  c: {image: c, depends_on: [a]}", "--check c", "project shop, 2 services,", "", ""},
		{good, "c", "", "", `compose.yaml has no service "c"`},
		{good, "-f absent.yaml", "", "", "absent.yaml: no such file"},
	} {
		if err := os.WriteFile("compose.yaml", []byte(row.file), 0o644); err != nil {
			t.Fatal(err)
		}
		var stdout, stderr bytes.Buffer
		cmd := UpCommand(cmdutil.Deps{Stdout: &stdout, Stderr: &stderr})
		cmd.SilenceErrors = true
		cmd.SilenceUsage = true
		cmd.SetArgs(append([]string{}, strings.Fields(row.args)...))
		err := cmd.ExecuteContext(t.Context())
		if (err == nil) != (row.err == "") || err != nil && !strings.Contains(err.Error(), row.err) ||
			!strings.Contains(stdout.String(), row.stdout) || !strings.Contains(stderr.String(), row.stderr) {
			t.Errorf("up %s: got %v\n%s%s\nwant %q\n%s%s", row.args, err, &stdout, &stderr, row.err, row.stdout, row.stderr)
		}
	}
}

func TestPlanHidesPasswordsAndWarnsOfSeeds(t *testing.T) {
	dir := t.TempDir()
	file, err := compose.Load(t.Context(), compose.Options{
		Dir: dir, Name: "shop", Files: []string{"-"}, Environ: []string{"REDIS_PASSWORD=hunter2"},
		Stdin: strings.NewReader(`services: {cache: {image: redis, command: "--requirepass ${REDIS_PASSWORD}", volumes: ["./conf:/conf"]}}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	plan := &services.Plan{Project: "shop", Changes: []services.Change{{Service: "cache", Action: services.Update, Version: 2,
		Differences: []services.Difference{
			{Field: "command", Old: "--requirepass hunter1", New: "--requirepass hunter2"},
			{Field: "mounts./conf.bundle", Old: "sha256:1"},
		}}}}
	annotatePlan(plan, file)
	var out bytes.Buffer
	printPlan(&out, plan)
	if text := out.String(); strings.Contains(text, "hunter") || !strings.Contains(text, "its volume stays as it is") {
		t.Errorf("got\n%s\nwant a warning about ./conf, and neither password", text)
	}
}

func TestFindService(t *testing.T) {
	c := &resolve.Catalog{Local: func() string { return "blog" }, Projects: []services.Project{
		{Name: "blog", Services: []services.Service{{Name: "web"}}},
		{Name: "shop", Services: []services.Service{{Name: "web"}, {Name: "db"}, {Name: "blog"}, {Name: "cache"}}},
		{Name: "wiki", Team: "a", Services: []services.Service{{Name: "db"}}},
		{Name: "wiki", Team: "b"},
	}}
	for ref, want := range map[string]string{
		"": "blog", "web": "blog/web", "cache": "shop/cache", "shop/web": "shop/web", "shop": "shop", "blog": "shop/blog", "blog/": "blog",
		"cache.2": "shop/cache", "db": "shop/db, wiki/db; use one", "wiki": "choose one with --team", "cahce": "did you mean cache?",
		"gone/": "project gone is not up",
	} {
		s, err := c.Find(ref)
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && (s.String() != want || (s.Slot == 2) != (ref == "cache.2")) {
			t.Errorf("%q: got %v, %v; want %q", ref, s.Scope(), err, want)
		}
	}
}

// TestJudgeChange checks when `mezzo up` stops waiting, and with which exit code.
func TestJudgeChange(t *testing.T) {
	for name, row := range map[string]struct {
		action  services.Action // of a change to version 2
		state   services.State
		version uint64 // of the rollout
		outcome services.Outcome
		want    verdict
	}{
		"healthy, but still monitored":      {services.Update, services.Healthy, 2, services.InProgress, pending},
		"updated":                           {services.Update, services.Healthy, 2, services.Succeeded, succeeded},
		"healthy in the old version":        {services.Update, services.Healthy, 2, services.RolledBack, failed},
		"replaced by a concurrent update":   {services.Update, services.Healthy, 3, services.Succeeded, failed},
		"undone by a concurrent rollback":   {services.Update, services.Healthy, 1, services.Succeeded, failed},
		"no room for the new replicas":      {services.Adjust, services.Waiting, 2, services.GaveUp, failed},
		"an earlier update was rolled back": {services.Adjust, services.Healthy, 3, services.RolledBack, succeeded},
		"updated, but not healthy yet":      {services.Update, services.Degraded, 2, services.Succeeded, pending},
		"its tasks are stopping":            {services.Remove, services.Removing, 2, services.Succeeded, pending},
	} {
		s := &services.Service{State: row.state, Version: row.version, Rollout: &services.Rollout{Version: row.version, Outcome: row.outcome}}
		if got, text := judgeChange(services.Change{Action: row.action, Version: 2}, s); got != row.want {
			t.Errorf("%s: got verdict %d (%s), want %d", name, got, text, row.want)
		}
	}
}

// TestWaitsOnlyForChanges judges a plan that updates web, or changes nothing, beside another service in various states.
func TestWaitsOnlyForChanges(t *testing.T) {
	done, rolling := &services.Rollout{Version: 1, Outcome: services.Succeeded}, &services.Rollout{Version: 1, Outcome: services.InProgress}
	running := services.Service{Mode: "job", State: services.Starting, NextRun: time.Unix(1, 0), Rollout: done}
	lost := services.Service{State: services.Degraded, Desired: 1, Rollout: done, Tasks: []services.Task{{State: "TASK_UNKNOWN"}}}
	restarting := services.Service{State: services.Degraded, Desired: 1, Rollout: done, Tasks: []services.Task{{State: "TASK_STARTING"}}}
	unplaced := services.Service{State: services.Waiting, Desired: 1, Rollout: rolling}
	for name, row := range map[string]struct {
		web, action services.Action // the second is that of the other service
		other       services.Service
		want        string
	}{
		"a scheduled run":                 {services.Update, services.Unchanged, running, "true <nil>"},
		"a scheduled run, and no change":  {services.Unchanged, services.Unchanged, running, "true <nil>"},
		"a scheduled run of a new policy": {services.Unchanged, services.Adjust, running, "true <nil>"},
		"an earlier rollout":              {services.Update, services.Unchanged, unplaced, "true <nil>"},
		"a repeat during a rollout":       {services.Unchanged, services.Unchanged, unplaced, "false <nil>"},
		"a repeat during a restart":       {services.Unchanged, services.Unchanged, restarting, "false <nil>"},
		"a restart":                       {services.Update, services.Unchanged, restarting, "true <nil>"},
		"no ready replica":                {services.Update, services.Unchanged, lost, "true other is down"},
		"no ready replica, and no change": {services.Unchanged, services.Unchanged, lost, "true other is down"},
		"a short life in a crash loop": {
			services.Update, services.Unchanged, services.Service{State: services.Failing, Desired: 1, Ready: 1, Failing: 1, Rollout: done},
			"true other is down or keeps failing",
		},
		"some replicas are ready": {
			services.Update, services.Unchanged, services.Service{State: services.Degraded, Desired: 2, Ready: 1, Rollout: done}, "true <nil>",
		},
	} {
		r := newRollout(cmdutil.Deps{}, &cmdutil.Operator{Progress: func(string, ...any) {}}, &services.Plan{Changes: []services.Change{
			{Service: "web", Action: row.web, Version: 1}, {Service: "other", Action: row.action, Version: 1},
		}})
		r.began = time.Now().Add(-returnTime)
		r.changed = time.Now()
		row.other.Name = "other"
		web := services.Service{Name: "web", State: services.Healthy, Desired: 1, Ready: 1, Rollout: done}
		r.project = &services.Project{Services: []services.Service{web, row.other}}
		over, err := r.judge(t.Context())
		if got := fmt.Sprint(over, " ", err); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

// TestSuccessNeedsServedSites checks that no command succeeds while a host name leads to no ready replica.
func TestSuccessNeedsServedSites(t *testing.T) {
	done, rolling := &services.Rollout{Version: 1, Outcome: services.Succeeded}, &services.Rollout{Version: 1, Outcome: services.InProgress}
	live := []services.Task{{State: "TASK_RUNNING"}}
	healthy := services.Service{State: services.Healthy, Desired: 1, Ready: 1, UpToDate: 1, Rollout: done}
	closed := services.Service{State: services.IsDown, Desired: 1, Reason: reasons.NotListening, Rollout: done, Tasks: live}
	for name, row := range map[string]struct {
		other, action services.Action // the second is that of the site's service
		site          services.Service
		waited        time.Duration
		want          string
	}{
		"it serves":                 {services.Unchanged, services.Unchanged, healthy, returnTime, "true <nil>"},
		"its port may just be shut": {services.Unchanged, services.Unchanged, healthy, -time.Hour, "false <nil>"},
		"a closed port":             {services.Unchanged, services.Unchanged, closed, returnTime, "true site is down"},
		"a closed port, aside":      {services.Update, services.Unchanged, closed, returnTime, "true site is down"},
		"a restart": {
			services.Update, services.Unchanged, services.Service{State: services.IsDown, Desired: 1, Rollout: done, Tasks: live},
			returnTime, "false <nil>",
		},
		"an earlier command adds the name": {
			services.Update, services.Unchanged, services.Service{State: services.Updating, Desired: 1, Ready: 1, Rollout: rolling},
			returnTime, "false <nil>",
		},
		"it has exited with 0": {
			services.Update, services.Unchanged, services.Service{State: services.Completed, Desired: 1, Rollout: done},
			returnTime, "true site is down",
		},
		"no replicas": {
			services.Update, services.Update, services.Service{State: services.Healthy, Rollout: done}, returnTime, "true <nil>",
		},
	} {
		r := newRollout(cmdutil.Deps{}, &cmdutil.Operator{Progress: func(string, ...any) {}}, &services.Plan{Changes: []services.Change{
			{Service: "other", Action: row.other, Version: 1}, {Service: "site", Action: row.action, Version: 1},
		}})
		r.began, r.changed = time.Now().Add(-row.waited), time.Now()
		row.site.Name, row.site.Sites = "site", []sites.Site{{Name: "shop.example"}}
		r.project = &services.Project{Services: []services.Service{healthy, row.site}}
		r.project.Services[0].Name = "other"
		over, err := r.judge(t.Context())
		if got := fmt.Sprint(over, " ", err); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

// TestAwaitsProxies checks that a command that replaces the team's own proxy does not end before an agent serves the sites.
func TestAwaitsProxies(t *testing.T) {
	blocked := sites.Proxy{Problem: "another program had port 443"}
	remove, update := services.Change{Action: services.Remove}, services.Change{Action: services.Update}
	unpublish := services.Change{Action: services.Update, Differences: []services.Difference{{Field: "ports"}}}
	for i, row := range []struct {
		change  services.Change
		proxies []sites.Proxy
		want    bool
	}{
		{remove, []sites.Proxy{blocked}, true},
		{unpublish, []sites.Proxy{blocked, {Off: true}}, true},
		{remove, []sites.Proxy{blocked, {Serving: true}}, false},
		{remove, []sites.Proxy{{Off: true}}, false},
		{update, []sites.Proxy{blocked}, false},
		{update, []sites.Proxy{{}, {Serving: true}}, true},
	} {
		if got := awaitsProxies(&services.Plan{Changes: []services.Change{row.change}}, row.proxies); got != row.want {
			t.Errorf("row %d: got %t", i, got)
		}
	}
}

// TestRepeatedUpReportsRollback checks the exit code of a command that only waits for the rollout of an earlier one.
func TestRepeatedUpReportsRollback(t *testing.T) {
	plan := &services.Plan{Changes: []services.Change{{Service: "web", Action: services.Unchanged, Version: 2}}}
	r := newRollout(cmdutil.Deps{}, &cmdutil.Operator{Progress: func(string, ...any) {}}, plan)
	rollout := &services.Rollout{Version: 2, Outcome: services.InProgress}
	web := services.Service{Name: "web", State: services.Healthy, Desired: 1, Ready: 1, Rollout: rollout}
	for _, outcome := range []services.Outcome{services.InProgress, services.RolledBack} {
		rollout.Outcome = outcome
		want := map[services.Outcome]verdict{services.InProgress: pending, services.RolledBack: failed}[outcome]
		if got, text := judgeChange(r.adopt(plan.Changes[0], &web), &web); got != want {
			t.Errorf("%s: got verdict %d (%s), want %d", outcome, got, text, want)
		}
	}
}

func TestRollbackText(t *testing.T) {
	for target, want := range map[uint64]string{1: "shop back from release 3 to release 1", 3: "all services of shop back to release 3"} {
		if got := rollbackText(&services.Plan{Project: "shop", Release: target, Replaces: &services.Release{Number: 3}}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestProgressPrintsEachFailureOnce also checks that a service that keeps crashing does not count as progress.
func TestProgressPrintsEachFailureOnce(t *testing.T) {
	var out strings.Builder
	op := &cmdutil.Operator{Progress: func(format string, args ...any) { fmt.Fprintf(&out, format+"\n", args...) }}
	r := newRollout(cmdutil.Deps{}, op, nil)
	for round := range 2 {
		r.changed = time.Time{}
		r.show("web", "running", false /* failure */)
		for _, message := range []string{"exit 1; again in 2s", "exit 1; again in 1s"} {
			r.show("web", steadyMessage(&services.Service{Message: message, Reason: reasons.Retrying, Detail: "exit 1"}), true /* failure */)
		}
		if progressed := !r.changed.IsZero(); progressed != (round == 0) {
			t.Errorf("round %d: got progress %t", round, progressed)
		}
	}
	if want := "web: running\nweb: exit 1; trying again\nweb: running\n"; out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

func TestRebalanceThatFindsNoRoomFails(t *testing.T) {
	r := newRollout(cmdutil.Deps{}, nil, nil)
	for _, step := range []struct {
		task services.Task
		want verdict
	}{
		{services.Task{ID: "old", Ready: true, Moving: true}, pending},
		{services.Task{ID: "old", Ready: true}, failed},
		{services.Task{ID: "new", Ready: true}, succeeded},
	} {
		if got, text := r.judgeMoves(&services.Service{Tasks: []services.Task{step.task}}, succeeded, ""); got != step.want {
			t.Errorf("%+v: got verdict %d (%s), want %d", step.task, got, text, step.want)
		}
	}
}

// TestClosedPortEndsTheWait checks that a command does not wait for a port that the rollout has not waited for.
func TestClosedPortEndsTheWait(t *testing.T) {
	for reason, want := range map[reasons.Code]verdict{reasons.ListensElsewhere: succeeded, reasons.Retrying: pending} {
		s := &services.Service{State: services.Degraded, Reason: reason, Rollout: &services.Rollout{Version: 2, Outcome: services.Succeeded}}
		if got, text := judgeChange(services.Change{Action: services.Update, Version: 2}, s); got != want {
			t.Errorf("%s: got verdict %d (%s), want %d", reason, got, text, want)
		}
		s.Desired = 1
		if s.OnlyClosedPort() { // The closed port of a host name keeps its replica from being ready.
			t.Errorf("%s: a service without a ready replica counts as well", reason)
		}
	}
}
