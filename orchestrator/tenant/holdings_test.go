package tenant

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/wire/grant"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// idleMaster is a master without tasks.
type idleMaster struct{ http.Handler }

func (idleMaster) Secret(_, _ string) ([]byte, error)           { return nil, nil }
func (idleMaster) IsCurrent() bool                              { return true }
func (idleMaster) RequireCurrent(context.Context, string) error { return nil }

// mixedMaster leads a cluster whose upgrade is not over.
type mixedMaster struct{ idleMaster }

func (mixedMaster) IsCurrent() bool                              { return false }
func (mixedMaster) RequireCurrent(context.Context, string) error { return errs.Unsupported }

func (idleMaster) KeepPorts(ids.FrameworkID, []*v1.Port) error { return nil }

func (idleMaster) SetRoutes(ids.FrameworkID, []sites.TaskRoutes) error { return nil }

func (idleMaster) Tasks(func(*v1.FrameworkInfo) bool, func(*v1.Task)) error { return nil }

// TestReaderCannotFillVolume checks that a member without powers can't create the volume of a service that has them. An agent
// fills a new volume from the image of the first task that mounts it, even if that mount is read-only.
func TestReaderCannotFillVolume(t *testing.T) {
	one := newShop(t)
	one.core, _ = core.New(state.Config{}, nil)
	service := func(name string, mounts ...spec.Mount) spec.Service {
		return spec.Service{Name: name, Task: spec.Task{Image: spec.Image{Name: "x"}, NetworkMode: spec.NoNetwork, Mounts: mounts}}
	}
	jobs := spec.Mount{Kind: spec.VolumeMount, Source: "p_jobs", Target: "/jobs", ReadOnly: true}
	p := spec.Project{Name: "p", Services: []spec.Service{
		service("runner", jobs, spec.Mount{Kind: spec.HostMount, Source: "/var", Target: "/var"}),
	}}
	p.SetDefaults()
	if _, err := one.core.Submit(time.Now(), api.Submission{Project: p}, state.Author{Name: "root", Grant: grant.Everything()}); err != nil {
		t.Fatal(err)
	}
	review := func(m spec.Mount) error {
		var found problems
		ann := access.Caller{Principal: "ann", Level: access.Member}
		one.review(t.Context(), ann, "", []*spec.Service{new(service("r", m))}, nil, &found)
		return found.err()
	}
	if err := review(jobs); !errors.Is(err, errs.Forbidden) {
		t.Errorf("reading the volume before it exists: got %v, want a refusal", err)
	}
	use := api.Command{Scope: api.Scope{Project: "p"}, Volume: "p_jobs"}
	if _, err := one.core.UseVolume(time.Now(), use, volumes.Place{Agent: "a"}); err != nil {
		t.Fatal(err)
	}
	if err := review(jobs); err != nil {
		t.Errorf("reading the volume when it exists: %v", err)
	}
	jobs.ReadOnly = false
	if err := review(jobs); !errors.Is(err, errs.Forbidden) {
		t.Errorf("writing to the volume: got %v, want a refusal", err)
	}
}

// TestCostOfSharedVolumesInAReview checks that the check of a submission does not go through all services for each of its
// mounts. Allocations stand for the work.
func TestCostOfSharedVolumesInAReview(t *testing.T) {
	cost := func(services int) float64 {
		one := newShop(t)
		one.core, _ = core.New(state.Config{}, nil)
		p := spec.Project{Name: "p", Services: make([]spec.Service, services)}
		var all []*spec.Service
		var rewrites []proposal.Rewrite
		for i := range p.Services {
			s := &p.Services[i]
			s.Name, s.Task = fmt.Sprint("s", i), spec.Task{Image: spec.Image{Name: "x"}, NetworkMode: spec.NoNetwork}
			for v := range 8 {
				s.Task.Mounts = append(s.Task.Mounts, spec.Mount{Kind: spec.VolumeMount, Source: fmt.Sprint("v", v), Target: fmt.Sprint("/", v)})
			}
			all, rewrites = append(all, s), append(rewrites, proposal.Rewrite{Service: s.Name})
		}
		p.SetDefaults()
		if _, err := one.core.Submit(time.Now(), api.Submission{Project: p}, state.Author{}); err != nil {
			t.Fatal(err)
		}
		return testing.AllocsPerRun(1, func() {
			var found problems
			ann := access.Caller{Principal: "ann", Level: access.Member}
			one.reviewRewrites(ann, "p", rewrites, &found)
			if one.review(t.Context(), ann, "p", all, nil, &found); found.err() != nil {
				t.Fatal(found.err())
			}
		})
	}
	if few, many := cost(20), cost(100); many > 7*few {
		t.Errorf("20 services cost %v, and 100 cost %v", few, many)
	}
}
