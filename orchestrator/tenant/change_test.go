package tenant

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// masterWithAgents answers each request with a list of agents.
type masterWithAgents struct {
	idleMaster
	agents int
}

func (m masterWithAgents) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	list := &master.Response_GetAgents{}
	for i := range m.agents {
		name := fmt.Sprint("n", i)
		list.Agents = append(list.Agents, &master.Response_GetAgents_Agent{
			AgentInfo: &v1.AgentInfo{Id: &v1.AgentID{Value: &name}, Hostname: &name}, Active: new(true), Version: new("1"),
		})
	}
	data, _ := proto.Marshal(&master.Response{Type: master.Response_GET_AGENTS.Enum(), GetAgents: list})
	w.Header().Set("Content-Type", "application/x-protobuf")
	_, _ = w.Write(data)
}

// TestVolumesOfFirstGlobalService checks that the limit of volumes also applies to a tenant that has not seen the agents yet.
func TestVolumesOfFirstGlobalService(t *testing.T) {
	const volumes = 100
	for agents, want := range map[int]error{state.MaxVolumes / volumes: nil, state.MaxVolumes/volumes + 1: errs.Exhausted} {
		one, _ := tenantsWith(nil)
		useMaster(one.set, masterWithAgents{agents: agents})
		s := spec.Service{Name: "s", Global: true, Task: spec.Task{Image: spec.Image{Name: "x"}, NetworkMode: spec.NoNetwork}}
		for i := range volumes {
			name := fmt.Sprintf("v%d-%s", i, spec.SlotPlaceholder)
			s.Task.Mounts = append(s.Task.Mounts, spec.Mount{Kind: spec.VolumeMount, Source: name, Target: fmt.Sprint("/v", i)})
		}
		sub := &api.Submission{Project: spec.Project{Name: "p", Services: []spec.Service{s}}}
		sub.Project.SetDefaults()
		_, err := one.submit(t.Context(), access.Caller{Principal: "root", Level: access.Admin}, sub, nil, true /* dryRun */)
		if !errors.Is(err, want) {
			t.Errorf("with %d agents: got %v, want %v", agents, err, want)
		}
	}
}

// TestRequestsOfFullTeam checks that requests which change no service add nothing once the team has used up its memory.
func TestRequestsOfFullTeam(t *testing.T) {
	one, _ := tenantsWith(ledger.Settings{"service_memory": 1})
	admin := access.Caller{Principal: "root", Level: access.Admin}
	s := spec.Service{Name: "s", Job: &spec.Job{Schedule: "@daily"}, Task: spec.Task{Image: spec.Image{Name: "x"}}}
	sub := &api.Submission{Project: spec.Project{Name: "p", Services: []spec.Service{s}}}
	sub.Project.SetDefaults()
	if _, err := one.core.Submit(time.Now(), *sub, state.Author{}); err != nil {
		t.Fatal(err)
	}
	one.core.Handle(time.Now(), event.Subscribed{})
	one.core.Flush(time.Now())

	sub.Origin = &api.Origin{Host: "h", Dir: "/new"}
	if _, err := one.submit(t.Context(), admin, sub, nil, false /* dryRun */); err != nil || one.core.Origins("p") != nil {
		t.Errorf("an unchanged project: got %v, and the origins %v", err, one.core.Origins("p"))
	}
	run := api.Command{Scope: api.Scope{Project: "p", Service: "s"}, Verb: api.RunNow}
	if _, err := one.command(t.Context(), admin, run); !errors.Is(err, errs.Exhausted) {
		t.Errorf("a run: got %v", err)
	}
}

// TestRollbackNeedsPowers checks the rollback of a project, which can replace, remove or bring back a service with powers.
func TestRollbackNeedsPowers(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	rules := `{"use_host": [{"principals": {"values": ["ann"]}, "features": {"type": "NONE"}},
		{"principals": {"type": "ANY"}, "features": {"type": "ANY"}}]}`
	g, err := guard.New(guard.Config{Rules: rules}, guard.Deps{Log: quiet, Audit: quiet})
	if err != nil {
		t.Fatal(err)
	}
	job := func(name, image string, mounts ...spec.Mount) spec.Service { // It succeeds without a task.
		task := spec.Task{Image: spec.Image{Name: image}, NetworkMode: spec.NoNetwork, Mounts: mounts}
		return spec.Service{Name: name, Job: &spec.Job{Schedule: "@yearly"}, Task: task}
	}
	other, plain := job("other", "x"), job("s", "y")
	mighty := job("s", "x", spec.Mount{Kind: spec.HostMount, Source: "/etc", Target: "/host"})
	for name, c := range map[string]struct {
		earlier, now []spec.Service
		want         error
	}{
		"it has no powers": {[]spec.Service{other}, []spec.Service{other, plain}, nil},
		"it stays":         {[]spec.Service{mighty}, []spec.Service{other, mighty}, nil},
		"it regains them":  {[]spec.Service{mighty}, []spec.Service{plain}, errs.Forbidden},
		"it is replaced":   {[]spec.Service{plain}, []spec.Service{mighty}, errs.Forbidden},
		"it is removed":    {[]spec.Service{other}, []spec.Service{other, mighty}, errs.Forbidden},
		"it comes back":    {[]spec.Service{other, mighty}, []spec.Service{other}, errs.Forbidden},
	} {
		one, _ := tenantsWith(nil)
		one.set.deps.Guard = g
		bob, now := access.Caller{Principal: "bob"}, time.Now()
		one.core.Handle(now, event.Subscribed{})
		for _, services := range [][]spec.Service{c.earlier, c.now} {
			sub := api.Submission{Project: spec.Project{Name: "p"}, Prune: true, Data: api.DataChoice{Leave: true}}
			for _, s := range services {
				sub.Project.Services = append(sub.Project.Services, *s.Clone())
			}
			sub.Project.SetDefaults()
			if _, err := one.core.Submit(now, sub, one.author(bob)); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			one.core.Flush(now)
		}
		back := api.Command{Scope: api.Scope{Project: "p"}, Verb: api.Rollback, DryRun: true}
		if _, err := one.command(t.Context(), bob, back); err != nil {
			t.Errorf("%s, with the powers: %v", name, err)
		}
		if _, err := one.command(t.Context(), access.Caller{Principal: "ann"}, back); !errors.Is(err, c.want) {
			t.Errorf("%s, without the powers: got %v, want %v", name, err, c.want)
		}
	}
}
