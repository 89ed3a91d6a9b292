package core

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/components/services/protection"
	"mezzo/components/services/queue"
	"mezzo/components/services/sizing"
	"mezzo/internal/sorted"
	"mezzo/internal/timers"
)

// Config has the settings of a Core.
type Config struct {
	// Seed must be random, and different for each Core, because task IDs are made from it.
	Seed uint64
	// Role is that of the team's framework.
	Role string
	// CeilingMB is the memory limit of tasks whose service names none. 0 means DefaultCeilingMB.
	CeilingMB int64
	// Lease is the lease of the tasks that need one; see lease.go. 0 means DefaultLease.
	Lease time.Duration
	// Restored is when the records were restored from a backup, if the pause after that is not over. See adopt.go.
	Restored time.Time
}

const (
	// DefaultCeilingMB is the default of Config.CeilingMB.
	DefaultCeilingMB = 4096
	// UsageInterval is how often the shell should send Usage.
	UsageInterval = 15 * time.Second

	// reviveInterval is the least time between two REVIVE calls, since each makes the master offer all agents again.
	reviveInterval = 200 * time.Millisecond
	// hurriedInterval, for each agent, replaces it if that is shorter and a person may be waiting.
	hurriedInterval = 200 * time.Microsecond
	// reconcileTime is how long after a subscription updates wait for the states of all tasks.
	reconcileTime = 30 * time.Second
	// maxChangedSlots limits the slots that one Flush changes, so that its records fit into one entry of the log.
	maxChangedSlots = 5000
)

// Core is the state of one tenant. It is not safe for concurrent use.
type Core struct {
	cfg     Config     // with its defaults
	random  *rand.Rand // for task IDs
	now     time.Time  // of the current call
	blocked string     // see Blocked
	author  Author     // of the current request

	projects map[string]*project     // those that have a service
	origins  map[string][]api.Origin // by project; they outlive it while it has volumes
	oneOffs  *project                // has the one-off jobs that wait or run, by ID; its name is empty
	line     line                    // their order, and the results of those that have ended
	volumes  map[string]*volume      // by name
	tasks    map[string]*task        // by ID: all tasks of all slots
	images   imageTables             // what follows from the images of the projects
	keeper   *protection.Keeper      // has the policies and the snapshots of the volumes
	cluster  cluster                 // the agents, and the offers until the next Flush

	subscribed time.Time // when the subscription began; zero while there is none
	offering   bool      // the framework is not suppressed
	stale      bool      // an offer that was declined may be useful now
	revive     struct {
		last    time.Time // of the last REVIVE
		hurried bool      // a one-off job has been submitted since then
	}

	unsettled []*service        // the services whose field unsettled is set
	wanting   map[*service]bool // the services that have a slot that waits for an offer
	alarms    timers.Queue      // at most one for each service, and none for a deleted one
	store     store             // the records that have changed since the last Flush
	effects   Effects           // collected since the last Flush

	compaction compaction // see compact.go
}

// project is a named set of services. It is stored as JSON.
type project struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"`

	services map[string]*service
	waiting  map[*service]bool // those that wait for their dependencies
}

// New returns a Core with the state of records, which are the results of all Effects.Save so far, by key.
//
// Errors: errs.Corrupt.
func New(cfg Config, records map[string][]byte) (*Core, error) {
	cfg.CeilingMB = cmp.Or(cfg.CeilingMB, DefaultCeilingMB)
	cfg.Lease = cmp.Or(cfg.Lease, DefaultLease)
	c := &Core{
		cfg: cfg, random: rand.New(rand.NewPCG(cfg.Seed, 0)),
		oneOffs:  &project{services: map[string]*service{}},
		line:     line{arrays: map[string]*queue.Array{}, waiters: map[string]map[*service]bool{}},
		projects: map[string]*project{}, volumes: map[string]*volume{}, tasks: map[string]*task{},
		images:  imageTables{tags: map[tagKey]*tag{}, scouts: map[tagKey]*task{}, pulls: map[string]*task{}, anonymous: anonymousIndex{}},
		origins: map[string][]api.Origin{},
		cluster: cluster{
			nodes: map[string]*node{}, strays: map[string]map[string]bool{}, abandoned: map[string]string{}, growing: map[*task]bool{},
		},
		wanting: map[*service]bool{},
	}
	c.line.gangs.waiting = map[*service]sizing.Size{}
	var err error
	if c.keeper, err = protection.New(keeperView{c}, records, cfg.paused()); err != nil {
		return nil, err
	}
	if err := (loader{c}).restore(records); err != nil {
		return nil, err
	}
	if err := loadTransfers(c, records); err != nil {
		return nil, err
	}
	if c.cfg.paused() {
		c.blocked = pausedReason
		forbidRollbacks(c)
	}
	return c, nil
}

// Handle records an event. Its effects come with the next Flush.
func (c *Core) Handle(now time.Time, ev Event) {
	c.now = now
	switch ev := ev.(type) {
	case Subscribed:
		c.subscribe()
	case Disconnected:
		c.subscribed = time.Time{}
		c.cluster.dropOffers()
		c.line.gangs.reset()
	case Offers:
		c.addOffers(c.line.gangs.takeMarked(ev.Offers))
	case Rescind:
		c.cluster.rescind(ev.Offer)
		c.line.gangs.rescind(ev.Offer)
	case GangStatus:
		c.line.gangs.noteStatus(ev)
	case GangsRefused:
		c.line.gangs.refused(now, ev.Reason)
	case InverseOffers:
		c.answerInverse(ev.Offers)
	case Status:
		c.update(ev.Status)
	case Agents:
		c.setAgents(ev.Agents)
	case StillSilent:
		fenceTasks(c, ev.Asked)
	case Bucket:
		c.keeper.SetBucket(ev.S3)
	case Worked:
		c.cluster.transfers.book.Worked(ev.ID, ev.Report)
		c.keeper.Worked(ev.ID, ev.Report)
	case Usage:
		c.measure(ev.Tasks)
	case Quota:
		c.cluster.quota = ev
	case Blocked:
		c.block(ev.Reason)
	case Attendance:
		c.OneOffs().attend(ev)
	case Verified:
		if t := c.tasks[ev.Task]; t != nil && t.slot.service.OneOff != nil {
			oneOff{t.slot.service}.verified(t, ev.Unseen)
		}
	case Refused:
		if t := c.tasks[ev.Task]; t != nil {
			t.refuse(ev.Reason)
		} else if t := c.images.pulls[ev.Task]; t != nil {
			t.failPull(v1.TaskState_TASK_ERROR, ev.Reason, unlaunched)
		}
	}
}

// subscribe asks for the state of every task, and repeats the kills, because both may have been lost.
func (c *Core) subscribe() {
	c.subscribed = c.now
	c.offering = true // It may be; the next Flush revives or suppresses.
	c.stale = true
	c.cluster.dropOffers()
	c.line.gangs.reset()
	clear(c.cluster.strays)
	dropArrivals(c)
	c.effects.ReconcileAll = true
	for _, id := range sorted.Keys(c.tasks) {
		t := c.tasks[id]
		t.confirmed = false
		t.asked = c.now
		c.effects.Reconcile = append(c.effects.Reconcile, t.ref())
		if t.Stopping && !t.unreachable() {
			c.effects.Kill = append(c.effects.Kill, t.ref())
		}
	}
	askAboutAbandoned(c, func(string) bool { return true })
	c.eachServiceAndOneOff(func(s *service) {
		for _, sl := range s.slots {
			sl.dropPull() // its launch may have been lost
		}
		s.Rollout.grant(c.now, 2*reconcileTime)
		s.unsettle()
	})
}

func (c *Core) block(reason string) {
	if reason == "" && c.cfg.paused() {
		reason = pausedReason
	}
	if reason == c.blocked {
		return
	}
	c.blocked = reason
	c.stale = true
	c.report(api.Event{Kind: api.BlockedEvent, Message: cmp.Or(reason, "tasks can be launched again")})
	c.eachServiceAndOneOff(func(s *service) {
		s.Rollout.Progress = c.now
		s.unsettle()
	})
}

// Flush makes all decisions that are due, and returns the effects since the last Flush.
func (c *Core) Flush(now time.Time) Effects {
	c.now = now
	c.cluster.effort = 0
	if !c.subscribed.IsZero() {
		c.alarms.Fire(now)
		advanceTransfers(c)
		c.settle()
		c.useOffers()
		useMarkedOffers(c)
	}
	wake := advanceTransfers(c) // A team that has only volumes has no subscription.
	if !c.subscribed.IsZero() {
		c.settle()
		requestGangs(c)
		c.askForOffers()
		c.OneOffs().expireResults()
	}
	if c.cluster.known { // A team that has only volumes has no subscription.
		c.effects.Wake = timers.Earliest(c.effects.Wake, c.keeper.Flush())
	}
	c.effects.Wake = timers.Earliest(c.effects.Wake, wake)
	effects := c.effects
	c.effects = Effects{}
	effects.Save = c.store.take()
	compactIfDue(c)
	return effects
}

// settle settles the marked services. Each may mark others, but only when it has changed.
func (c *Core) settle() {
	for i := 0; i < len(c.unsettled); i++ {
		s := c.unsettled[i]
		s.unsettled = false
		s.settle()
	}
	clear(c.unsettled)
	c.unsettled = c.unsettled[:0]
}

// askForOffers revives or suppresses the framework, and sets the time of the next Flush.
func (c *Core) askForOffers() {
	if c.alarms.Len() > 0 {
		c.effects.Wake = c.alarms.Next()
	}
	next := c.revive.last.Add(reviveInterval)
	if c.revive.hurried {
		next = c.revive.last.Add(min(reviveInterval, hurriedInterval*time.Duration(len(c.cluster.nodes))))
	}
	switch {
	case len(c.wanting)+len(c.cluster.growing) == 0 && !c.cluster.transfers.wantOffers():
		c.effects.Suppress = c.offering
		c.offering = false
	case c.offering && !c.stale:
	case c.now.Before(next) && !c.now.Before(c.revive.last):
		c.effects.Wake = timers.Earliest(c.effects.Wake, next)
	default:
		c.effects.Revive = true
		c.offering = true
		c.stale = false
		c.revive.last = c.now
		c.revive.hurried = false
	}
}

// eachService calls f for all services, sorted by project and name.
func (c *Core) eachService(f func(*service)) {
	for _, name := range sorted.Keys(c.projects) {
		for _, s := range c.projects[name].sorted() {
			f(s)
		}
	}
}

// eachServiceAndOneOff is like eachService, and then calls f for the one-off jobs.
func (c *Core) eachServiceAndOneOff(f func(*service)) {
	c.eachService(f)
	for _, s := range c.oneOffs.sorted() {
		f(s)
	}
}

func (p *project) sorted() []*service {
	all := make([]*service, 0, len(p.services))
	for _, s := range p.services {
		all = append(all, s)
	}
	slices.SortFunc(all, compareServices)
	return all
}

// sortedServices returns the members of a set in a fixed order.
func sortedServices(set map[*service]bool) []*service {
	all := make([]*service, 0, len(set))
	for s := range set {
		all = append(all, s)
	}
	slices.SortFunc(all, compareServices)
	return all
}

// compareServices orders services by project and name. One-off jobs come first, in the order of the queue.
func compareServices(a, b *service) int {
	if a.OneOff != nil && b.OneOff != nil {
		return queue.Compare(&a.OneOff.Shown, &a.OneOff.Entry, &b.OneOff.Shown, &b.OneOff.Entry)
	}
	return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Name, b.Name))
}

func (c *Core) report(ev api.Event) {
	if ev.Project == "" && ev.Service != "" {
		return // One-off jobs are so many that they would push out the events of services.
	}
	ev.Time = c.now
	c.effects.Events = append(c.effects.Events, ev)
}

// replicasText returns a text such as "1 replica" or "2 replicas".
func replicasText(n int) string {
	if n == 1 {
		return "1 replica"
	}
	return fmt.Sprintf("%d replicas", n)
}
