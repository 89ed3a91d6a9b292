package services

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
	"mezzo/api/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/event"
	"mezzo/components/services/core/state"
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
		quiet := slog.New(slog.DiscardHandler)
		var err error
		if one.term.guard, err = guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet}); err != nil {
			t.Fatal(err)
		}
		one.term.master, one.term.observer = masterWithAgents{agents: agents}, newObserver(one.term)
		s := spec.Service{Name: "s", Global: true, Task: spec.Task{Image: spec.Image{Name: "x"}, NetworkMode: spec.NoNetwork}}
		for i := range volumes {
			name := fmt.Sprintf("v%d-%s", i, spec.SlotPlaceholder)
			s.Task.Mounts = append(s.Task.Mounts, spec.Mount{Kind: spec.VolumeMount, Source: name, Target: fmt.Sprint("/v", i)})
		}
		sub := &api.Submission{Project: spec.Project{Name: "p", Services: []spec.Service{s}}}
		sub.Project.SetDefaults()
		_, err = one.submit(t.Context(), access.Caller{Principal: "root", Level: access.Admin}, sub, nil, true /* dryRun */)
		if !errors.Is(err, want) {
			t.Errorf("with %d agents: got %v, want %v", agents, err, want)
		}
	}
}

// TestRequestsOfFullTeam checks that requests which change no service add nothing once the team has used up its memory.
func TestRequestsOfFullTeam(t *testing.T) {
	one, _ := tenantsWith(ledger.Settings{"service_memory": 1})
	quiet, admin := slog.New(slog.DiscardHandler), access.Caller{Principal: "root", Level: access.Admin}
	var err error
	if one.term.guard, err = guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet}); err != nil {
		t.Fatal(err)
	}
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
