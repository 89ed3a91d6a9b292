package core

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/core/dryrun"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// A call of the core may allocate baseBytes, and bytesPerSlot for each replica that the team has been granted. The team's limits
// bound that sum. A product of two sizes does not fit: 128 volumes for each of 5,000 replicas take several hundred MiB.
const (
	baseBytes    = 48 << 20
	bytesPerSlot = 8 << 10
)

// hostileTeam sends requests with extreme sizes to a core, and checks what each call of the core allocates.
type hostileTeam struct {
	*world
	fail func(format string, args ...any)
	done []string // the calls so far
}

func newHostileTeam(t *testing.T, agents int, fail func(string, ...any)) *hostileTeam {
	h := &hostileTeam{world: newWorld(t, time.Unix(1e9, 0)), fail: fail}
	h.addAgent("a", "", 1, 1024)
	for i := 1; i < agents; i++ {
		other := *h.agents[0]
		other.id, other.host, other.disk = fmt.Sprint("id-", i), fmt.Sprint("h", i), fmt.Sprint("disk", i)
		h.agents = append(h.agents, &other)
	}
	h.listAgents()
	return h
}

func (h *hostileTeam) slots() (n int) {
	h.core.store.EachServiceAndOneOff(func(s *state.Service) { n += max(len(s.Slots), 1) })
	return n
}

// call runs f, and fails if f allocates too much.
func (h *hostileTeam) call(name string, f func()) {
	h.done = append(h.done, name)
	before := h.slots()
	bytes := allocated(f)
	if limit := uint64(baseBytes + bytesPerSlot*max(before, h.slots())); bytes > limit {
		h.fail("the last call allocates %d MiB, and the limit is %d MiB:\n%s", bytes>>20, limit>>20, strings.Join(h.done, "\n"))
	}
}

// wait lets time pass without any offer, so a release with replicas fails at its deadline, and one without replicas succeeds.
func (h *hostileTeam) wait(d time.Duration) {
	h.now = h.now.Add(d)
	for range 2 {
		h.call(fmt.Sprint("flush after ", d), func() {
			for _, r := range h.core.Flush(h.now).Save {
				if h.records[r.Key] = r.Value; r.Value == nil {
					delete(h.records, r.Key)
				}
			}
		})
		h.now = h.now.Add(time.Millisecond)
	}
}

// submit plans and submits the project p, unless it is invalid. Each replica of the first service gets own volumes.
func (h *hostileTeam) submit(own int, services ...string) {
	sub := submission("p", services...)
	for i := range own {
		name := fmt.Sprintf("v%d-%s", i, spec.SlotPlaceholder)
		task := &sub.Project.Services[0].Task
		task.Mounts = append(task.Mounts, spec.Mount{Kind: spec.VolumeMount, Source: name, Target: fmt.Sprint("/v", i)})
		sub.Project.Volumes = append(sub.Project.Volumes, spec.Volume{Name: name})
	}
	resolveImages(&sub.Project)
	sub.Project.SetDefaults()
	if len(sub.Project.Validate()) > 0 {
		return
	}
	sub.Prune, sub.Data = true, api.DataChoice{Leave: true, Share: true}
	h.call(fmt.Sprintf("up %q with %d volumes for each replica", services, own), func() { _, _ = h.core.Submit(h.now, sub, state.Author{}) })
	h.wait(0)
}

// mountOften submits a project whose services have no replicas, and each mount the per-replica volume v0 several times.
func (h *hostileTeam) mountOften(project string, services, mounts int) (err error) {
	name := "v0-" + spec.SlotPlaceholder
	sub := submission(project)
	sub.Project.Volumes = []spec.Volume{{Name: name}}
	for i := range services {
		s := parseService(fmt.Sprintf("m%d replicas=0", i))
		for j := range mounts {
			s.Task.Mounts = append(s.Task.Mounts, spec.Mount{Kind: spec.VolumeMount, Source: name, Target: fmt.Sprint("/m", j), ReadOnly: true})
		}
		sub.Project.Services = append(sub.Project.Services, s)
	}
	resolveImages(&sub.Project)
	sub.Project.SetDefaults()
	if problems := sub.Project.Validate(); len(problems) > 0 {
		h.fail("the project is invalid: %v", problems)
	}
	sub.Data = api.DataChoice{Leave: true, Share: true}
	h.call(fmt.Sprintf("up %d services with %d mounts of one volume", services, mounts), func() {
		_, err = h.core.Submit(h.now, sub, state.Author{})
	})
	h.wait(0)
	return err
}

// send sends a command about the project p.
func (h *hostileTeam) send(cmd api.Command) {
	cmd.Project, cmd.Data = "p", api.DataChoice{Leave: true, Share: true}
	name := string(state.Encode(cmd))
	h.call("dry run of "+name, func() { _, _ = h.core.PlanCommand(cmd) })
	h.call(name, func() { _, _ = h.core.Command(h.now, cmd, state.Author{}) })
	h.wait(0)
}

func (h *hostileTeam) scale(replicas int) {
	h.send(api.Command{Scope: api.Scope{Service: "s"}, Verb: api.Scale, Replicas: &replicas})
}

// submitOneOff submits an array or a gang.
func (h *hostileTeam) submitOneOff(terms api.Terms) {
	id := fmt.Sprint("j", len(h.done))
	sub := &api.OneOffSubmission{ID: id, Terms: terms, Job: spec.OneOff{Name: id, Task: parseService("j" + manyVolumes()).Task}}
	sub.Data.Share = true
	h.call("submit "+string(state.Encode(terms)), func() {
		if next, err := h.core.OneOffs().Plan(sub); err == nil {
			h.core.OneOffs().Submit(h.now, sub, next, state.Author{}, nil)
		}
	})
}

// read asks for the status and for the plan of a drain.
func (h *hostileTeam) read() {
	h.call("status", func() { h.core.Projects(h.now, "", "") })
	h.call("volumes and releases", func() { h.core.Volumes(""); h.core.Releases("p") })
	h.call("drain plan", func() {
		d := dryrun.Drain{Agents: []string{"id-a"}, Cluster: h.agentList(), Taken: map[string]resources.Quantities{}}
		_, _ = h.core.Copy(maps.Clone(h.records)).DryRun(h.now, d)
	})
}

// elect replaces the core with that of a new leader.
func (h *hostileTeam) elect() {
	h.terms++
	h.call("load", func() { h.core = must(New(state.Config{Seed: h.terms}, maps.Clone(h.records))) })
	h.listAgents()
	h.core.Handle(h.now, event.Subscribed{})
	h.wait(0)
}

// TestAllocationsOfKnownAttacks plays the sequences that have made a leader expand a product of two sizes.
func TestAllocationsOfKnownAttacks(t *testing.T) {
	const many = 5000
	failingRelease := func(h *hostileTeam) {
		h.submit(128, "s replicas=0")
		h.wait(time.Minute)
		h.submit(0, "s replicas=0", "web deadline=1m")
		h.wait(time.Second)
		h.scale(many)
	}
	for name, attack := range map[string]func(h *hostileTeam){
		"a refused scale":                func(h *hostileTeam) { h.submit(128, "s replicas=0"); h.scale(spec.MaxReplicas / 10) },
		"a refused rollback":             func(h *hostileTeam) { failingRelease(h); h.send(api.Command{Verb: api.Rollback}) },
		"an automatic rollback":          func(h *hostileTeam) { failingRelease(h); h.wait(time.Hour) },
		"the same under the next leader": func(h *hostileTeam) { failingRelease(h); h.elect(); h.wait(time.Hour) },
		"many services without replicas mount the volumes of another": func(h *hostileTeam) {
			h.submit(1, "s replicas=1000")
			_ = h.mountOften("q", 500, 1)
		},
		"the same in many requests, before the volumes exist": func(h *hostileTeam) {
			for i := range 50 {
				if err := h.mountOften(fmt.Sprint("q", i), 4, 4); (err == nil) != (i < state.MaxMountsOfOwn/16) {
					h.fail("request %d ends with %v", i, err)
				}
			}
		},
		"a job with more replicas than completions": func(h *hostileTeam) {
			h.submit(128, fmt.Sprint("s cron=@yearly completions=1 replicas=", many))
			h.send(api.Command{Verb: api.Down})
		},
	} {
		t.Run(name, func(t *testing.T) { attack(newHostileTeam(t, 1, t.Fatalf)) })
	}
	t.Run("a global service in a large cluster", func(t *testing.T) { newHostileTeam(t, 10_000, t.Fatalf).submit(128, "s global") })
	t.Run("stored claims of a job that is down", func(t *testing.T) {
		h := newHostileTeam(t, 1, t.Fatalf)
		h.submit(128, "s replicas=0")
		stored := h.core.store.Service("p", "s").Claims()
		stored.Service, stored.Replicas = "job", many // as in old records
		h.records["claims/p/job"] = state.Encode(stored)
		h.elect()
		h.submit(0, "s replicas=0")
	})
}

// TestAllocationsAreBounded checks that no request, and no decision that follows from a sequence of requests, allocates a product of
// the sizes in those requests. One team could otherwise make each leader run out of memory in turn.
func TestAllocationsAreBounded(t *testing.T) {
	testenv.Costly(t)
	rapid.Check(t, func(r *rapid.T) {
		h := newHostileTeam(t, 1, r.Fatalf)
		// A large size that is accepted makes the test slow, so most of them are just above a limit.
		size := func() int {
			return rapid.SampledFrom([]int{0, 0, 0, 1, 7, 3000, 3000, spec.MaxReplicas + 1, 1 << 40}).Draw(r, "size")
		}
		submit := func() {
			form := rapid.SampledFrom([]string{
				"s replicas=%d", "s replicas=%d", "s replicas=%d", "s replicas=%d after=web", "s autoscale=1:%d", "s global max=%d",
				"s cron=@yearly completions=1 replicas=%d", "s job replicas=1 completions=%d",
			}).Draw(r, "service")
			web := rapid.SampledFrom([]string{"web replicas=0", "web deadline=1m"}).Draw(r, "web")
			h.submit(rapid.SampledFrom([]int{0, 0, 1, 128, 128}).Draw(r, "volumes"), fmt.Sprintf(form, size()), web)
		}
		submit()
		for range 7 {
			switch rapid.IntRange(0, 11).Draw(r, "step") {
			case 0, 1, 2:
				submit()
			case 3, 4:
				h.scale(size())
			case 5:
				h.scale(spec.MaxReplicas / 20)
			case 6:
				h.send(api.Command{Verb: rapid.SampledFrom([]api.Verb{api.Rollback, api.Stop, api.Start, api.Restart, api.Down}).Draw(r, "verb")})
			case 7:
				h.send(api.Command{Scope: api.Scope{Service: "s"}, Verb: api.Rollback, Version: rapid.Uint64Range(0, 2).Draw(r, "version")})
			case 8:
				h.wait(time.Hour)
			case 9:
				h.elect()
			case 10:
				h.read()
				h.send(api.Command{Verb: api.RemoveVolume, Volume: "v0-1"})
			case 11:
				h.submitOneOff(rapid.SampledFrom([]api.Terms{{Gang: size()}, {Array: size()}}).Draw(r, "terms"))
			}
		}
	})
}
