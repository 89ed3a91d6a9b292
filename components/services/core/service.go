package core

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/sizing"
	"mezzo/internal/timers"
)

// serviceRecord is the stored part of a service.
type serviceRecord struct {
	Project string `json:"project"`
	Name    string `json:"name"`
	// Current is the version that the tasks should have. Stable is the one that a failed update returns to, or 0.
	Current     uint64 `json:"current"`
	Stable      uint64 `json:"stable,omitempty"`
	LastVersion uint64 `json:"last_version"`
	// Replicas is the desired number. It differs from the spec's after `scale`, and with Autoscale.
	Replicas int `json:"replicas"`
	// Removed is set by `down`. The service is deleted when its last task has ended.
	Removed   bool           `json:"removed,omitempty"`
	RemovedAt time.Time      `json:"removed_at,omitzero"` // when Removed was last set
	Rollout   rollout        `json:"rollout"`
	Job       jobRecord      `json:"job,omitzero"`
	Profile   sizing.Profile `json:"profile,omitzero"`
	// SlowestStart is the longest time that one of its tasks has run before it was first ready.
	SlowestStart time.Duration `json:"slowest_start,omitempty"`
	// StoppedAt is when a user has stopped the service; zero unless it is stopped. See stop.go.
	StoppedAt time.Time `json:"stopped_at,omitzero"`
	// Frozen says why the service neither stops nor launches a task until it is submitted again; see freeze.
	Frozen string `json:"frozen,omitempty"`
	// OneOff is set for a one-off job, whose Project is empty and whose Name is its ID; see oneoff.go.
	OneOff *oneOffRecord `json:"one_off,omitempty"`
}

// service is a service or a job.
type service struct {
	serviceRecord
	core    *Core    // its owner
	project *project // has it under Name
	stem    string   // of the names of its anonymous volumes

	current  *version   // the version with the number Current
	versions []*version // sorted by number
	runs     []*run     // of a job, sorted by number
	slots    []*slot    // sorted by ID
	lastSlot uint64     // the highest ID of a slot
	volumes  []*volume  // those that have it as a user

	binders   []*task // the lost and retired tasks of an at-most-once service, as of its last settling
	displaced bool    // a slot may have Left set

	unsettled bool          // it is in Core.unsettled
	wake      time.Time     // when it must be settled again; zero: never
	alarm     *timers.Timer // fires at wake
	census    census        // from the last time that it was settled
	standing  standing      // what the services that depend on it see
	state     api.State     // as last reported
	// patience is the time until which its replicas pass up offers for better agents; zero before they have.
	patience time.Time
	scaler   sizing.Scaler // for Autoscale
}

// census counts the slots of a service that are not retired.
type census struct {
	slots   int // all of them
	serving int // have a ready task
	running int // have a task of the current version that runs
	ready   int // have one that is ready
	proven  int // have one that has proven itself, and no other; or have completed
	// outdated slots have a task of another version, and are not known to fail with the current one.
	outdated int
	// inFlight slots use up Update.Parallelism: their new task has not proven itself yet.
	inFlight          int
	failed            int // in the current rollout
	stranded          int // slots of a global service whose agent is missing
	unplaced          int // wait for an offer, and have no task
	completed, gaveUp int // are not restarted
	// unconfirmed is set if the master has not reported the state of each task yet.
	unconfirmed bool
}

func (c *Core) project(name string) *project {
	if name == "" {
		return c.oneOffs
	}
	if c.projects[name] == nil {
		c.projects[name] = &project{Name: name, services: map[string]*service{}, waiting: map[*service]bool{}}
	}
	return c.projects[name]
}

// service returns a service, also a removed one, or nil.
func (c *Core) service(project, name string) *service {
	if project == "" {
		return c.oneOffs.services[name]
	}
	if p := c.projects[project]; p != nil {
		return p.services[name]
	}
	return nil
}

func (c *Core) newService(project, name string) *service {
	s := &service{serviceRecord: serviceRecord{Project: project, Name: name}, core: c, project: c.project(project)}
	s.stem = spec.AnonymousStem(project, name)
	s.project.services[name] = s
	return s
}

func (s *service) scope() api.Scope { return api.Scope{Project: s.Project, Service: s.Name} }

// title returns how users name the service: PROJECT/SERVICE, or the ID of a one-off job.
func (s *service) title() string { return strings.TrimPrefix(s.Project+"/"+s.Name, "/") }

// key returns the key of one of the service's records.
func (s *service) key(kind string, number uint64) string {
	return kind + "/" + s.Project + "/" + s.Name + "/" + strconv.FormatUint(number, 10)
}

func (s *service) save() { s.core.store.put("service/"+s.Project+"/"+s.Name, &s.serviceRecord) }

func (s *service) report(kind api.EventKind, format string, args ...any) {
	s.core.report(api.Event{Kind: kind, Scope: s.scope(), Version: s.Current, Message: fmt.Sprintf(format, args...)})
}

// unsettle has the next Flush settle the service.
func (s *service) unsettle() {
	if !s.unsettled {
		s.unsettled = true
		s.core.unsettled = append(s.core.unsettled, s)
	}
}

// reached reports whether a time has come. If not, the service is settled again then.
func (s *service) reached(t time.Time) bool {
	if !t.After(s.core.now) {
		return true
	}
	if (s.wake.IsZero() || t.Before(s.wake)) && !s.deleted() {
		s.wake = t
		s.core.alarms.Stop(s.alarm)
		s.alarm = s.core.alarms.After(t, 0, func() {
			s.wake = time.Time{}
			s.unsettle()
		})
	}
	return false
}

// deleted reports whether the core has forgotten the service. No reference to it may remain, because Footprint omits it.
func (s *service) deleted() bool { return s.project.services[s.Name] != s }

// postponed reports whether this Flush may change no more records. The service is then settled in the next one.
func (s *service) postponed() bool {
	return s.core.store.full() && !s.reached(s.core.now.Add(time.Millisecond))
}

// settle brings the service one step closer to its desired state.
func (s *service) settle() {
	if s.deleted() || s.postponed() {
		return
	}
	endOrphans(s)
	noteSilence(s)
	for _, sl := range s.slots {
		for _, t := range sl.Tasks {
			t.pursueResize()
		}
	}
	if s.OneOff != nil {
		if !s.Removed { // Its orphan may have ended just now.
			oneOff{s}.settle()
		}
		return
	}
	if !s.Removed && !stopped(s) {
		s.release()
		chooseHost(s)
	}
	switch {
	case s.Removed:
		if !waitsForDependents(s) {
			s.slotSet().retire(func(*slot) bool { return true })
		}
	case halted(s):
		stopper{s}.settle()
	case s.current.spec.Job != nil:
		job{s}.settleRuns()
	case s.current.spec.Global:
		s.slotSet().fitToAgents()
	default:
		s.slotSet().fitToReplicas()
	}
	s.slotSet().sweep()
	if len(s.current.own)+len(anonymousOf(s)) > 0 {
		s.claimVolumes()
	}
	if !s.Removed && !halted(s) && s.current.spec.Job == nil && s.settleSlots() {
		s.judge()
		spreadAgain(s)
	}
	s.noteWants()
	if s.reached(s.patience) && !s.patience.IsZero() && s.patience != impatient {
		s.patience = impatient
		s.core.stale = true
	}
	if s.Removed {
		releaseDependencies(s)
	}
	if s.Removed && len(s.slots) == 0 {
		s.delete()
		return
	}
	s.publish()
	if state := s.status().summarize(); state != s.state {
		s.state = state
		s.report(api.ServiceEvent, "is %s", state)
	}
}

// noteWants records whether a slot of the service waits for an offer.
func (s *service) noteWants() {
	if slices.ContainsFunc(s.slots, func(sl *slot) bool { return sl.want.kind != nothing }) {
		s.core.wanting[s] = true
	} else {
		delete(s.core.wanting, s)
	}
}

// remove begins to take the service down.
func (s *service) remove() {
	s.Removed = true
	s.RemovedAt = s.core.now
	s.standing = standing{}
	delete(s.project.waiting, s)
	s.claimVolumes()
	for _, r := range (job{s}).activeRuns() {
		job{s}.endRun(r, api.GaveUp, "the job was removed")
	}
	for _, sl := range s.slots {
		sl.dropPull()
		sl.want = want{}
	}
	s.save()
	s.unsettle()
}

// delete forgets a removed service that has no slot left.
func (s *service) delete() {
	c := s.core
	for _, v := range s.versions {
		c.store.put(s.key("version", v.Number), nil)
	}
	for _, r := range s.runs {
		c.store.put(s.key("run", r.Number), nil)
	}
	c.store.put("service/"+s.Project+"/"+s.Name, nil)
	delete(s.project.services, s.Name)
	c.compaction.removed += 8
	c.alarms.Stop(s.alarm)
	if len(s.project.services) == 0 && s.OneOff == nil {
		delete(c.projects, s.Project)
		c.store.put("project/"+s.Project, nil)
		dropOrigins(c, s.Project)
	}
	c.releaseAbandoned()
	s.report(api.ServiceEvent, "is removed")
}
