package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/restart"
	"mezzo/components/services/core/sizing"
	"mezzo/internal/timers"
)

// ServiceRecord is the stored part of a service.
type ServiceRecord struct {
	Project string `json:"project"`
	Name    string `json:"name"`
	// CurrentNumber is the version that the tasks should have. StableNumber is the one that a failed update returns to, or 0.
	CurrentNumber uint64 `json:"current"`
	StableNumber  uint64 `json:"stable,omitempty"`
	LastVersion   uint64 `json:"last_version"`
	// Ahead has Slot.Launched for each replica with data that is ahead and has no slot, by its number; for a global service by the ID of
	// its disk, or else of its agent. See ahead.go.
	Ahead map[string]uint64 `json:"ahead,omitempty"`
	// Replicas is the desired number. It differs from the spec's after `scale`, and with Autoscale.
	Replicas int `json:"replicas"`
	// Removed is set by `down`. The service is deleted when its last task has ended.
	Removed   bool           `json:"removed,omitempty"`
	RemovedAt time.Time      `json:"removed_at,omitzero"` // when Removed was last set
	Rollout   Rollout        `json:"rollout"`
	Job       JobRecord      `json:"job,omitzero"`
	Profile   sizing.Profile `json:"profile,omitzero"`
	// SlowestStart is the longest time that one of its tasks has run before it was first ready.
	SlowestStart time.Duration `json:"slowest_start,omitempty"`
	// LastCompleted identifies the command that has last succeeded for good; see Version.HasCompleted. It outlives the slots.
	LastCompleted string `json:"last_completed,omitempty"`
	// Gap is set while a service that has been ready has no ready replica.
	Gap Gap `json:"gap,omitzero"`
	// StoppedAt is when a user has stopped the service; zero unless it is stopped. See package workload.
	StoppedAt time.Time `json:"stopped_at,omitzero"`
	// Frozen says why the service neither stops nor launches a task until it is submitted again; see Freeze.
	// Quarantine describes the bound that its spec exceeds, if that is the cause. Otherwise the cause is a restore.
	Frozen     string `json:"frozen,omitempty"`
	Quarantine string `json:"quarantine,omitempty"`
	// Unclaimed is set if it is removed, and a user has agreed to leave its data behind. It keeps no claims then.
	Unclaimed bool `json:"unclaimed,omitempty"`
	// Companions has the titles of the other services in its latest file that write to its per-replica volumes. They count as
	// Volume.Writers of each, also of those that are made later.
	Companions []string `json:"companions,omitempty"`

	// OneOff is set for a one-off job, whose Project is empty and whose Name is its ID; see package batch.
	OneOff *OneOffRecord `json:"one_off,omitempty"`
}

// Service is a workload of any kind: a service or a job of a project, or a one-off job.
type Service struct {
	ServiceRecord
	Store      *Store     // its owner
	Parent     *Project   // has it under Name
	Controller Controller // knows its kind

	Current  *Version   // the version with CurrentNumber
	Versions []*Version // sorted by number
	Runs     []*Run     // of a job, sorted by number
	Slots    []*Slot    // sorted by ID
	Volumes  []*Volume  // those that have it as a user
	Stem     string     // of the names of its anonymous volumes

	// These fields date from the last time that it was reconciled.
	Counts           ReplicaCounts
	Binders          []*Task          // the lost and retired tasks that a new one must not run beside
	Displaced        bool             // a slot may have Left set
	DependencyStatus DependencyStatus // what the services that depend on it see
	Reported         api.State        // the state in its last event

	recordKey string        // of ServiceRecord
	lastSlot  uint64        // the highest ID of a slot
	deleted   bool          // no reference to it may remain, because Footprint omits it
	dirty     bool          // it is in Store.dirty
	wake      time.Time     // when it must be reconciled again; zero: never
	alarm     *timers.Timer // fires at wake
	// patience is the time until which its replicas pass up offers for better agents; zero before they have.
	patience time.Time
}

// Controller has the rules of one kind of workload. Each service has its own.
type Controller interface {
	// Reconcile brings the service one step closer to its desired state. It adds and retires slots, stops tasks, and sets what
	// each slot wants of the offers. It chooses no agent.
	Reconcile()
	// PrepareTask completes the record of a task that is about to be launched, and PrepareLaunch then completes its launch.
	PrepareTask(r *TaskRecord)
	PrepareLaunch(t *Task, l *effect.Launch)
	// TaskUpdated handles a status update. It passes those that it believes to package lifecycle.
	TaskUpdated(t *Task, status *v1.TaskStatus)
	// TaskResized reports that a task has a new size.
	TaskResized(t *Task)
	// TaskEnded applies the restart policy to a task that has left its slot. message is the uncut Task.Message.
	TaskEnded(t *Task, end restart.End, message string)
}

// ReplicaCounts counts the slots of a service that are not retired.
type ReplicaCounts struct {
	Slots   int // all of them
	Serving int // have a ready task
	Running int // have a task of the current version that runs
	Ready   int // have one that is ready
	Proven  int // have one that has proven itself, and no other; or have completed
	// Outdated slots have a task of another version, and are not known to fail with the current one.
	Outdated int
	// InFlight slots use up Update.Parallelism: their new task has not proven itself yet.
	InFlight          int
	Failed            int // in the current rollout
	Stranded          int // slots of a global service whose agent is missing
	Unplaced          int // wait for an offer, and have no task
	Completed, GaveUp int // are not restarted
	// Unconfirmed is set if the master has not reported the state of each task yet.
	Unconfirmed bool
}

// Service returns a service, also a removed one, or nil.
func (st *Store) Service(project, name string) *Service {
	if project == "" {
		return st.OneOffs.Services[name]
	}
	if p := st.Projects[project]; p != nil {
		return p.Services[name]
	}
	return nil
}

// NewService adds a service. The caller must give it a version with SetCurrent.
func (st *Store) NewService(project, name string) *Service {
	s := &Service{
		ServiceRecord: ServiceRecord{Project: project, Name: name}, Store: st, Parent: st.ensureProject(project),
		Stem: spec.AnonymousStem(project, name), recordKey: "service/" + project + "/" + name,
	}
	s.Parent.Services[name] = s
	return s
}

// Edit returns the record for a change. The store saves it, and has the service reconciled.
func (s *Service) Edit() *ServiceRecord {
	s.changed(s.recordKey, &s.ServiceRecord)
	return &s.ServiceRecord
}

// changed saves one of the service's records. It marks the service dirty, unless its controller is making the change.
func (s *Service) changed(key string, record any) {
	if s.deleted {
		return
	}
	s.Store.Journal.Put(key, record)
	if s.Store.reconciling != s {
		s.MarkDirty()
	}
}

// MarkDirty has the service reconciled because of a fact outside its records. From its controller, it asks for a further pass.
func (s *Service) MarkDirty() {
	if !s.dirty {
		s.dirty = true
		s.Store.dirty = append(s.Store.dirty, s)
	}
}

// DueOrRequeue reports whether a time has come. If not, the service is reconciled again then.
func (s *Service) DueOrRequeue(t time.Time) bool {
	if !t.After(s.Store.Now) {
		return true
	}
	if (s.wake.IsZero() || t.Before(s.wake)) && !s.deleted {
		s.wake = t
		s.Store.alarms.Stop(s.alarm)
		s.alarm = s.Store.alarms.After(t, 0, func() {
			s.wake = time.Time{}
			s.MarkDirty()
		})
	}
	return false
}

// RequeueAt has the service reconciled at a time in the future.
func (s *Service) RequeueAt(t time.Time) { s.DueOrRequeue(t) }

// Postponed reports whether this Flush may change no more records. The service is then reconciled in the next one.
func (s *Service) Postponed() bool {
	return s.Store.Journal.Full() && !s.DueOrRequeue(s.Store.Now.Add(time.Millisecond))
}

// Scope returns the names of the service and its project.
func (s *Service) Scope() api.Scope { return api.Scope{Project: s.Project, Service: s.Name} }

// Title returns how users name the service: PROJECT/SERVICE, or the ID of a one-off job.
func (s *Service) Title() string {
	if s.Project == "" {
		return s.Name
	}
	return s.Project + "/" + s.Name
}

// Origin returns the project and the name of a service, or of the service from which a one-off job was made.
func (s *Service) Origin() (project, name string) {
	if s.OneOff != nil {
		return s.OneOff.Project, s.OneOff.Service
	}
	return s.Project, s.Name
}

// key returns the key of one of the service's records.
func (s *Service) key(kind string, number uint64) string {
	return kind + "/" + s.Project + "/" + s.Name + "/" + strconv.FormatUint(number, 10)
}

// Report publishes an event about the service.
func (s *Service) Report(kind api.EventKind, format string, args ...any) {
	s.ReportAs("", kind, format, args...)
}

// ReportAs is like Report, for good or bad news. The empty severity stands for api.SeverityInfo.
func (s *Service) ReportAs(severity api.Severity, kind api.EventKind, format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	s.Store.Report(api.Event{Kind: kind, Severity: severity, Scope: s.Scope(), Version: s.CurrentNumber, Message: message})
}

// Exists reports whether the service exists, and is not removed. s may be nil.
func (s *Service) Exists() bool { return s != nil && !s.Removed }

// Stopped reports whether a user has stopped the service. s may be nil.
func (s *Service) Stopped() bool { return s.Exists() && !s.StoppedAt.IsZero() }

// Halted reports whether the service must start no task: it is stopped, or waits for its dependencies after a start.
func (s *Service) Halted() bool { return s.Stopped() || !s.Removed && s.Rollout.Resumes() }

// Held reports whether the service must keep its tasks, because the records may be older than they are.
func (s *Service) Held() bool { return s.Store.Paused() || s.Frozen != "" }

// KeepsTasks is like Held, but false if a user has stopped the service since the restore.
func (s *Service) KeepsTasks() bool {
	return s.Held() && (!s.Stopped() || s.StoppedAt.Before(s.Store.Config.Restored))
}

// removedKey names a record that exists during the pause after a restore, if a user has removed the service. It has the time.
func removedKey(project, name string) string { return "removed/" + project + "/" + name }

// RemovedInPause reports whether a user has removed a service since the restore, and has not submitted it again.
func (st *Store) RemovedInPause(project, name string) bool {
	return st.removed[removedKey(project, name)] && !st.Service(project, name).Exists()
}

// Blocked returns why the service may launch no task, or "".
func (s *Service) Blocked() string {
	if s.Store.Paused() && s.independentOfBackup() {
		return s.Store.Block.Reason
	}
	return cmp.Or(s.Store.Blocked(), s.Frozen)
}

// independentOfBackup reports whether nothing that a restored backup lacks can concern the service.
func (s *Service) independentOfBackup() bool {
	return s.OneOff != nil && len(s.Current.Volumes) == 0 && s.OneOff.Shown.Submitted.After(s.Store.Config.Restored)
}

// Freeze makes the service keep its tasks until it is submitted again, because a restored backup describes it wrongly.
func (s *Service) Freeze(why string) {
	r := s.Edit()
	if why != r.Frozen {
		r.Frozen, r.Quarantine = why, ""
	}
	r.StableNumber = 0 // A failed update must not return to a version that is older than the data.
}

// IsQuarantined reports whether the service is frozen because its spec exceeds a bound.
func (s *Service) IsQuarantined() bool { return !s.Removed && s.Quarantine != "" }

// AllTasks returns the tasks that are not known to have ended.
func (s *Service) AllTasks() (all []*Task) {
	for _, sl := range s.Slots {
		all = append(all, sl.Tasks...)
	}
	return all
}

// LiveTasks returns the tasks of a service that are neither stopping nor lost.
func (s *Service) LiveTasks() (all []*Task) {
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			if t.Stays() && !t.IsOrphan() {
				all = append(all, t)
			}
		}
	}
	return all
}

// HasReachableTask reports whether the service has a task that is not lost.
func (s *Service) HasReachableTask() bool {
	return slices.ContainsFunc(s.Slots, (*Slot).HasReachableTask)
}

// HasActiveSlot reports whether the service has a slot that is not retired.
func (s *Service) HasActiveSlot() bool {
	return slices.ContainsFunc(s.Slots, func(sl *Slot) bool { return !sl.Retired })
}

// ReplicasWith returns the number of replicas once v is the current version. A manual scale stays unless v changes the spec's count.
func (s *Service) ReplicasWith(v *Version) int {
	n := s.Replicas
	if s.Current == nil || s.Current.Spec.Replicas != v.Spec.Replicas && v.Spec.Autoscale == nil {
		n = v.Spec.Replicas
	}
	if a := v.Spec.Autoscale; a != nil {
		n = max(a.Min, min(n, a.Max))
	}
	return n
}

// SetCurrent makes v the version that the tasks should have.
func (s *Service) SetCurrent(v *Version) {
	r, first := s.Edit(), s.Current == nil
	r.Replicas = s.ReplicasWith(v)
	if first || scheduleOf(s.Current) != scheduleOf(v) {
		r.Job.Scheduled = s.Store.Now
	}
	s.Current, r.CurrentNumber = v, v.Number
	s.TrimAhead()
	if first { // No later version may change the kind.
		s.Controller = s.Store.newController(s)
		s.Store.ReleaseClaims(s.Project, s.Name)
	}
	s.DependencyStatus = DependencyStatus{Working: true}
	s.ClaimVolumes()
	if slices.ContainsFunc(s.Volumes, func(v *Volume) bool { return v.Follows != "" }) {
		s.Store.VolumeMayLeave.Notify()
	}
	s.TrimVersions()
	s.MarkDirty()
}

// MarkRemoved records that the service is to be deleted. It no longer claims volumes, and no other service can depend on it.
func (s *Service) MarkRemoved() {
	r := s.Edit()
	r.Removed, r.RemovedAt = true, s.Store.Now
	if key := removedKey(s.Project, s.Name); s.Store.Paused() && s.OneOff == nil { // An agent may still return with a task of it.
		s.Store.removed[key] = true
		s.Store.Journal.Put(key, s.RemovedAt)
	}
	s.DependencyStatus = DependencyStatus{}
	s.SetWaiting(false)
	for _, v := range s.Volumes {
		if slices.Contains(v.Writers, s.Title()) {
			v.Edit().Writers = slices.DeleteFunc(slices.Clone(v.Writers), func(title string) bool { return title == s.Title() })
		}
	}
	s.ClaimVolumes()
}

// StartOver leaves the service with only its versions and its stopping tasks. The caller must begin a rollout.
func (s *Service) StartOver() {
	for _, sl := range s.Slots {
		if !sl.Retired {
			sl.Retire()
		}
	}
	s.DeleteRuns(func(*Run) bool { return true })
	r := s.Edit()
	r.Removed, r.StoppedAt = false, time.Time{}
	r.StableNumber, r.Ahead = 0, nil
	r.Job.Template, r.Job.Settled = "", false
	r.Unclaimed = false
	s.Current = nil
}

// Delete forgets a removed service that has no task left.
func (s *Service) Delete() {
	st := s.Store
	s.keepClaims()
	for _, v := range s.Versions {
		st.Journal.Put(s.key("version", v.Number), nil)
	}
	for _, sl := range s.Slots {
		sl.deleteRecord()
	}
	s.DeleteRuns(func(*Run) bool { return true })
	st.Journal.Put(s.recordKey, nil)
	s.deleted = true
	delete(s.Parent.Services, s.Name)
	delete(st.Wanting, s)
	delete(st.Keeping, s)
	st.Compaction.Removed(8)
	st.alarms.Stop(s.alarm)
	if len(s.Parent.Services) == 0 && s.Parent != st.OneOffs {
		delete(st.Projects, s.Project)
		st.Journal.Put("project/"+s.Project, nil)
		st.DropOrigins(s.Project)
		st.dropMigrations(s.Project)
	}
	st.Releases.ServiceDeleted(s)
	s.Report(api.ServiceEvent, "is removed")
}
