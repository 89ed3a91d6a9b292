package state

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/event"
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
	// Lease is the lease of the tasks that need one. 0 means DefaultLease.
	Lease time.Duration
	// MemoryBytes is the team's limit of service_memory, of which its summaries take a part. 0 means no limit.
	MemoryBytes int64
	// Restored is when the records were restored from a backup, if the pause after that is not over. See package adoption.
	Restored time.Time
	// LastRestore is when the pause after the cluster's last restore ended, or zero if there was none. It is the same for all
	// teams, also for one that the backup lacks. It has no meaning during the pause.
	LastRestore time.Time
}

const (
	// DefaultCeilingMB is the default of Config.CeilingMB.
	DefaultCeilingMB = 4096
	// DefaultLease is the default of Config.Lease.
	DefaultLease = 45 * time.Second
	// ReconcileTime is how long after a subscription updates wait for the states of all tasks.
	ReconcileTime = 30 * time.Second
)

// PausedReason is why no task is launched during the pause after a restore.
const PausedReason = "the masters were restored from a backup; tasks start again after `mezzo backup resume`"

// Store has the state of one team. It is not safe for concurrent use.
type Store struct {
	Config     Config        // with its defaults
	Now        time.Time     // of the current call
	Subscribed time.Time     // when the subscription began; zero while there is none
	Block      event.Blocked // the last such event

	Projects  map[string]*Project // those that have a service
	OneOffs   *Project            // has the one-off jobs that wait or run, by ID; its name is empty
	Tasks     map[string]*Task    // by ID: all tasks of all slots
	Pulls     map[string]*Pull    // by the ID of their task: those that are under way
	Volumes   map[string]*Volume  // by name
	Trash     map[string]*Deleted // by the name of the retained copy
	Keeping   map[*Service]bool   // the services that have a slot that keeps room
	Wanting   map[*Service]bool   // the services that have a slot that waits for an offer
	Cluster   Cluster
	Inventory Inventory

	Journal    Journal        // the records that have changed since the last Flush
	Effects    effect.Effects // collected since the last Flush; every package adds to them
	Budget     WorkBudget     // of the current Flush or read
	Compaction Compaction

	AgentsListed   Signal // the master has sent its list of agents
	AgentsChanged  Signal // an agent has come, gone or changed
	VolumesChanged Signal // the record of a volume has changed
	VolumeMayLeave Signal // a volume may have to leave its agent now
	// VolumeEmpty is called with each new volume, and again if its first task has not started. It is never nil.
	VolumeEmpty func(*Volume)
	Releases    Releases // never nil

	aliases       map[string]*Volume            // by alias
	unusedAliases map[string]string             // the own names, by the aliases of removed volumes
	unusedNames   map[string]string             // the current names, by the own names in unusedAliases
	removed       map[string]bool               // by removedKey; empty after the pause
	renumbered    map[*Slot]bool                // the slots with an entry of Numbers that differs from their own number
	downClaims    map[string]map[string]*Claims // by project and service; no inner map is empty
	origins       map[string][]api.Origin       // by project; they outlive it while it has volumes
	migrations    map[string]map[string]int64   // the number of each service's last one, by project and service; see migration.go
	lastMigration int64                         // no number of a migration is higher
	restored      map[string]*Volume            // by name: those whose Restored.Upto is not 0
	tags          map[tagKey]*tag
	scouts        map[tagKey]*Task // the task that finds out the digest
	anonymous     anonymousIndex
	unreported    map[string]*Volume // by name: those for which IsUnreported is true

	newController func(*Service) Controller // see New
	dirty         []*Service                // the services whose field dirty is set, in the order in which they were marked
	reconciling   *Service                  // the service whose controller is at work, or nil
	alarms        timers.Queue              // at most one for each service, and none for a deleted one
	demand        demand                    // for offers
	random        *rand.Rand                // for IDs
	dataRandom    *rand.Rand                // for those of data
}

// Signal reports a kind of change to the packages above this one.
type Signal struct{ watchers []func() }

// Watch makes each later Notify call f.
func (s *Signal) Watch(f func()) { s.watchers = append(s.watchers, f) }

// Notify calls all watchers.
func (s *Signal) Notify() {
	for _, f := range s.watchers {
		f()
	}
}

// New returns an empty store. It calls newController once for each service, when that gets its first version or is loaded.
func New(cfg Config, newController func(*Service) Controller) *Store {
	cfg.CeilingMB = cmp.Or(cfg.CeilingMB, DefaultCeilingMB)
	cfg.Lease = cmp.Or(cfg.Lease, DefaultLease)
	return &Store{
		Config:   cfg,
		Projects: map[string]*Project{},
		OneOffs:  &Project{Services: map[string]*Service{}},
		Tasks:    map[string]*Task{},
		Pulls:    map[string]*Pull{},
		Volumes:  map[string]*Volume{},
		Trash:    map[string]*Deleted{},
		Keeping:  map[*Service]bool{},
		Wanting:  map[*Service]bool{},
		Cluster: Cluster{
			Nodes: map[string]*Node{}, Growing: map[*Task]bool{}, Strays: map[string]map[string]bool{}, Abandoned: map[string]string{},
		},
		VolumeEmpty:   func(*Volume) {},
		Releases:      noReleases{},
		aliases:       map[string]*Volume{},
		unusedAliases: map[string]string{},
		unusedNames:   map[string]string{},
		removed:       map[string]bool{},
		renumbered:    map[*Slot]bool{},
		downClaims:    map[string]map[string]*Claims{},
		origins:       map[string][]api.Origin{},
		migrations:    map[string]map[string]int64{},
		restored:      map[string]*Volume{},
		tags:          map[tagKey]*tag{},
		scouts:        map[tagKey]*Task{},
		anonymous:     anonymousIndex{},
		unreported:    map[string]*Volume{},
		newController: newController,
		random:        rand.New(rand.NewPCG(cfg.Seed, 0)),
		dataRandom:    rand.New(rand.NewPCG(cfg.Seed, 1)),
	}
}

// SetNow sets the time of the current call.
func (st *Store) SetNow(now time.Time) { st.Now = now }

// Paused reports whether the pause after a restore is under way.
func (st *Store) Paused() bool { return !st.Config.Restored.IsZero() }

// Blocked returns why the team may launch no task, or "".
func (st *Store) Blocked() string {
	if st.Block.Reason == "" && st.Paused() {
		return PausedReason
	}
	return st.Block.Reason
}

// SetBlocked records whether the team may launch tasks. The deadlines of rollouts begin again.
func (st *Store) SetBlocked(ev event.Blocked) {
	if ev == st.Block {
		return
	}
	st.Block = ev
	st.ReviveOffers()
	st.Report(api.Event{Kind: api.BlockedEvent, Message: cmp.Or(st.Blocked(), "tasks can be launched again")})
	st.EachServiceAndOneOff(func(s *Service) {
		s.RestartDeadline()
		s.MarkDirty()
	})
}

// Subscribe records a new subscription. It asks for the state of every task, and repeats the kills, because both may have been lost.
func (st *Store) Subscribe() {
	st.Subscribed = st.Now
	st.demand.offering = true // It may be; the next Flush revives or suppresses.
	st.ReviveOffers()
	st.Cluster.dropOffers()
	clear(st.Cluster.Strays)
	st.Effects.ReconcileAll = true
	for _, id := range sorted.Keys(st.Tasks) {
		t := st.Tasks[id]
		t.Confirmed = false
		t.Ask()
		if t.Stopping && !t.Unreachable() {
			t.SendKill()
		}
	}
	st.askAboutAbandoned(func(string) bool { return true })
	st.EachServiceAndOneOff(func(s *Service) {
		for _, sl := range s.Slots {
			sl.DropPull() // its launch may have been lost
		}
		s.ExtendDeadline(2 * ReconcileTime)
		s.MarkDirty()
	})
}

// Disconnect records the end of the subscription.
func (st *Store) Disconnect() {
	st.Subscribed = time.Time{}
	st.Cluster.dropOffers()
}

// MarkDue marks the services dirty whose time from DueOrRequeue has come.
func (st *Store) MarkDue() { st.alarms.Fire(st.Now) }

// HasDirty reports whether a service waits to be reconciled.
func (st *Store) HasDirty() bool { return len(st.dirty) > 0 }

// ReconcileDirty calls reconcile for the dirty services until none is left. Each may mark others, but only when it has changed.
func (st *Store) ReconcileDirty(reconcile func(*Service)) {
	for i := 0; i < len(st.dirty); i++ {
		s := st.dirty[i]
		s.dirty = false
		if !s.deleted && !s.Postponed() {
			st.reconciling = s
			reconcile(s)
		}
	}
	st.reconciling = nil
	clear(st.dirty)
	st.dirty = st.dirty[:0]
}

// WakeAt asks the shell for a Flush at a time, or earlier. It ignores the zero time.
func (st *Store) WakeAt(at time.Time) { st.Effects.Wake = timers.Earliest(st.Effects.Wake, at) }

// TakeEffects returns the effects and the changed records since the last call.
func (st *Store) TakeEffects() effect.Effects {
	if st.alarms.Len() > 0 && !st.Subscribed.IsZero() {
		st.WakeAt(st.alarms.Next())
	}
	effects := st.Effects
	st.Effects = effect.Effects{}
	effects.Save = st.Journal.take()
	return effects
}

// Report publishes an event for the team's users.
func (st *Store) Report(ev api.Event) {
	if ev.Project == "" && ev.Service != "" {
		return // One-off jobs are so many that they would push out the events of services.
	}
	ev.Time = st.Now
	events := st.Effects.Events
	if len(events) == cap(events) { // append alone grows a long list by only a quarter, and so copies it many times.
		events = slices.Grow(events, len(events))
	}
	st.Effects.Events = append(events, ev)
}

// NewOperationID returns an ID for an effect.Operation.
func (st *Store) NewOperationID() string {
	return fmt.Sprintf("%x-%016x", st.Now.Unix(), st.random.Uint64())
}

// NewDataID returns a value for volumes.Identity.ID.
func (st *Store) NewDataID() string {
	return fmt.Sprintf("%016x%016x", st.dataRandom.Uint64(), st.dataRandom.Uint64())
}

// ReplicasText returns a text such as "1 replica" or "2 replicas".
func ReplicasText(n int) string {
	if n == 1 {
		return "1 replica"
	}
	return fmt.Sprintf("%d replicas", n)
}

// Latest returns the later of two times.
func Latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
