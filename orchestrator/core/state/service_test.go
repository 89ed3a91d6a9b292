package state

import (
	"fmt"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/event"
)

func TestEditsAreReconciledOnce(t *testing.T) {
	x := newTeam(t)
	a, b := x.up("a"), x.up("b")
	task := x.run(a, "h")
	x.expect("two edits", x.after(func() { a.Edit(); task.Edit() }).reconciled, "[a]")
	x.expect("an update that changes nothing", x.after(func() { task.Update(func(*TaskRecord) {}) }).reconciled, "[]")
	b.MarkRemoved()
	b.RequeueAt(x.Now.Add(time.Hour))
	b.Delete()
	o := x.after(func() { b.Edit(); b.MarkDirty(); b.RequeueAt(x.Now.Add(time.Minute)) })
	x.expect("a deleted service comes back", len(o.Save)+len(o.reconciled) > 0 || !o.Wake.IsZero(), false)
}

func TestServiceHasOneAlarm(t *testing.T) {
	x := newTeam(t)
	s := x.up("s")
	for _, minutes := range []time.Duration{2, 1, 3} {
		s.RequeueAt(x.Now.Add(minutes * time.Minute))
	}
	x.expect("the next Flush", x.flush().Wake.Sub(x.Now), time.Minute)
	o := x.after(func() { x.pass(time.Minute) })
	x.expect("reconciled then", o.reconciled, "[s]")
	x.expect("no alarm is left", o.Wake.IsZero(), true)
	s.RequeueAt(x.Now.Add(time.Minute))
	x.expect("none rings without a subscription", x.after(x.Disconnect).Wake.IsZero(), true)
}

func TestBlockedTeam(t *testing.T) {
	x := newTeam(t)
	s := x.up("s")
	x.SetBlocked(event.Blocked{Reason: "revoked"})
	unblock := func() { x.SetBlocked(event.Blocked{}) }
	x.expect("offers after the end", x.after(unblock).Revive, true)
	x.expect("the deadline counts from", s.Rollout.Progress, x.Now)
	x.expect("events after the same news", x.after(unblock).Events, "[]")

	x.Config.Restored = x.Now
	old, fresh, withVolume := x.oneOff("old"), x.oneOff("fresh"), x.oneOff("data", volume("v"))
	fresh.OneOff.Shown.Submitted, withVolume.OneOff.Shown.Submitted = x.Now.Add(time.Second), x.Now.Add(time.Second)
	for s, want := range map[*Service]string{s: PausedReason, old: PausedReason, withVolume: PausedReason, fresh: ""} {
		x.expect("after a restore, "+s.Name, s.WhyCannotLaunch(), want)
	}
	x.SetBlocked(event.Blocked{Reason: "revoked"})
	x.expect("another reason goes first", []string{s.WhyCannotLaunch(), fresh.WhyCannotLaunch()}, "[revoked revoked]")
}

func TestDependency(t *testing.T) {
	began := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		needs  spec.Dependency
		status DependencyStatus
		phase  Phase
		want   string
	}{
		"started":              {spec.Dependency{Until: spec.Started}, DependencyStatus{Started: true}, Progressing, "starts"},
		"completed at once":    {spec.Dependency{Until: spec.Started}, DependencyStatus{Completed: true}, Succeeded, "starts"},
		"not healthy yet":      {spec.Dependency{Until: spec.Healthy}, DependencyStatus{Started: true}, Progressing, "waits"},
		"completed, no health": {spec.Dependency{Until: spec.Healthy}, DependencyStatus{Completed: true}, Succeeded, "starts"},
		"down":                 {spec.Dependency{Until: spec.Started}, DependencyStatus{Down: true}, Succeeded, "fails"},
		"down, optional":       {spec.Dependency{Until: spec.Started, Optional: true}, DependencyStatus{Down: true}, Succeeded, "starts"},
		"failed earlier":       {spec.Dependency{Until: spec.Started}, DependencyStatus{Failed: began.Add(-time.Hour)}, Failed, "waits"},
		"failed now":           {spec.Dependency{Until: spec.Started}, DependencyStatus{Failed: began}, Failed, "fails"},
		"failed, but runs":     {spec.Dependency{Until: spec.Started}, DependencyStatus{Started: true, Failed: began}, Failed, "starts"},
		"rolled back":          {spec.Dependency{Until: spec.Started}, DependencyStatus{Started: true, Failed: began}, RolledBack, "fails"},
		"paused":               {spec.Dependency{Until: spec.Started}, DependencyStatus{Started: true, Failed: began}, Paused, "fails"},
	} {
		x := newTeam(t)
		db := x.up("db")
		db.DependencyStatus, db.Rollout.Phase, c.needs.Service = c.status, c.phase, "db"
		web := x.up("web", func(s *spec.Service) { s.DependsOn = []spec.Dependency{c.needs} })
		web.Rollout.Started = began
		d, _, failed := web.Dependency()
		x.expect(name+": starts", d == nil, c.want == "starts")
		x.expect(name+": fails", failed, c.want == "fails")
	}
}

func TestFirstMissingDependencyIsNamed(t *testing.T) {
	x := newTeam(t)
	x.up("starting")
	web := x.up("web", func(s *spec.Service) {
		s.DependsOn = []spec.Dependency{{Service: "extra", Optional: true}, {Service: "first"}, {Service: "second"}, {Service: "starting"}}
	})
	web.Rollout.Started = x.Now
	d, _, failed := web.Dependency()
	x.expect("names", d.Service, "first")
	x.expect("fails", failed, true)
}

func TestReplicasAfterAnUpdate(t *testing.T) {
	for want, next := range map[int][]option{
		5: {replicas(2), image("app:2")}, 3: {replicas(3)}, 4: {replicas(1), autoscale(1, 4)}, 7: {replicas(8), autoscale(7, 9)},
	} {
		x := newTeam(t)
		x.up("s", replicas(2)).Edit().Replicas = 5 // mezzo scale
		x.expect("replicas", x.up("s", next...).Replicas, want)
	}
}

func TestNamesInSharedNetworks(t *testing.T) {
	x := newTeam(t)
	in := func(network string, aliases ...string) option {
		return func(s *spec.Service) {
			s.Task.Networks = append(s.Task.Networks, spec.Network{Name: network, Aliases: aliases})
		}
	}
	names := func(s *Service) []string { return s.Parent.NamesFor(&s.Current.Spec.Task) }
	web, db := x.up("web", in("edge", "www", "web"), in("p_default", "web")), x.up("db", in("p_default", "db"), in("p_back", "hidden"))
	x.up("old", in("edge", "old")).MarkRemoved()
	x.expect("in a shared network", names(web), "[db web www]")
	x.expect("only in the project's own", names(db), "[]")
	x.expect("a one-off job", names(x.oneOff("j", in("edge", "j"))), "[]")
}

func TestOriginsArePlaces(t *testing.T) {
	x := newTeam(t)
	add := func(o api.Origin) int { return len(x.after(func() { x.AddOrigin("p", &o) }).Save) }
	first, second := api.Origin{Host: "a", Dir: "/shop"}, api.Origin{Host: "b", Dir: "/shop"}
	x.expect("writes without a project", add(first), 0)
	s := x.up("s", hostPath, volume("external"))
	x.expect("writes for two origins", add(first)+add(first)+add(second), 2)
	first.Remote = "example.org/shop"
	add(first)
	x.Volumes["external"].Edit().External = true
	x.EnsureVolume("foreign", "q")
	x.DropOrigins("p")
	x.expect("origins", x.Origins("p"), []api.Origin{first, second})
	s.MarkRemoved()
	s.Delete()
	x.expect("origins of a project without data of its own", x.Origins("p"), "[]")
	x.expect("writes to forget them again", x.after(func() { x.DropOrigins("p") }).Save, "[]")
}

func TestEventsAboutVolumes(t *testing.T) {
	x := newTeam(t)
	about := func(project string, volumes ...string) []string {
		return x.AboutVolumes(api.Event{Scope: api.Scope{Project: project}}, volumes...).Services
	}
	x.up("db", volume("v"))
	submit(x.NewService("q", "backup"), volume("v"))
	x.expect("in a project", about("p", "v"), "[db]")
	x.expect("in the team", about("", "v"), "[backup db]")
	x.expect("without volumes it concerns all", about("p") == nil, true)
	for i := range maxEventServices - 1 {
		x.up(fmt.Sprint("s", i), volume("v"))
	}
	x.expect("the longest list", len(about("p", "v")), maxEventServices)
	x.expect("a longer one is left out", about("", "v") == nil, true)
}

func TestOnlyANewScheduleForgetsMissedTimes(t *testing.T) {
	x := newTeam(t)
	at := func(schedule string) option { return func(s *spec.Service) { s.Job = &spec.Job{Schedule: schedule} } }
	began := x.Now
	x.up("s", at("0 * * * *"))
	x.pass(time.Hour)
	x.expect("with a new image it counts from", x.up("s", at("0 * * * *"), image("new")).Job.Scheduled, began)
	x.expect("with a new schedule from", x.up("s", at("5 * * * *")).Job.Scheduled, x.Now)
}

func TestDeletion(t *testing.T) {
	x := newTeam(t)
	x.expect("events for a service", len(x.after(x.up("s").Delete).Events), 1)
	o := x.after(x.oneOff("j").Delete)
	x.expect("events for a one-off job", o.Events, "[]")
	x.expect("its writes", o.Save, "[{service//j []} {version//j/1 []}]")
}
