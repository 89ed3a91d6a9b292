// Package relocation brings volumes to another agent, together with their services. It plans the moves and restores that users ask
// for, and those that drains and lost machines call for. Package transfer decides the steps of each, and a Mover performs them.
//
//mezzo:pure package
package relocation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/lifecycle"
	"mezzo/components/services/core/placement"
	"mezzo/components/services/core/state"
	"mezzo/components/services/core/status"
	"mezzo/components/services/core/transfer"
	"mezzo/components/services/core/volume"
	"mezzo/internal/timers"
)

// maxOldCopies limits the old copies that the core remembers of a volume. Their agents still list older ones.
const maxOldCopies = 20

// Mover is the transfer.World of a team. None of its own state is stored.
type Mover struct {
	store   *state.Store      // of the team
	volumes *volume.Manager   // has its transfers and snapshots
	placer  *placement.Placer // judges the targets

	arrivals map[*transfer.Transfer]*arrival // of open transfers
	// planned has the transfers of the plan that is being made, by the ID of their target, so that they don't count on the same room.
	planned map[string]*promise
	dryRuns dryRuns // of recoveries; see protection.go

	// setbacks has the volumes that should leave their agent and have not, by name. See evacuate.go.
	setbacks map[string]setback
	waits    map[*state.Task]wait // of the tasks that wait for their turn to stop; see turns.go
	watching bool                 // the last review has found such a volume
	review   time.Time            // when to look for such volumes again; zero: only after a change
	reviewed time.Time            // when the last review ran
	follow   time.Time            // when followConstraints looks at the volumes again; zero: only after a change
}

// New returns a Mover that goes on with the transfers of records.
//
// Errors: errs.Corrupt.
func New(store *state.Store, manager *volume.Manager, placer *placement.Placer, records map[string][]byte) (*Mover, error) {
	m := &Mover{store: store, volumes: manager, placer: placer, arrivals: map[*transfer.Transfer]*arrival{}, waits: map[*state.Task]wait{}}
	if err := manager.LoadTransfers(m, records); err != nil {
		return nil, err
	}
	for _, t := range manager.Transfers.Active() {
		m.holdSnapshots(t)
	}
	store.VolumeMayLeave.Watch(m.reviewSoon)
	return m, nil
}

// reviewSoon makes the next Advance look for volumes that should leave their agents.
func (m *Mover) reviewSoon() {
	m.review, m.follow = m.store.Now, m.store.Now
	m.volumes.Transfers.AgentsChanged()
}

// Advance takes the steps that are due, and returns when more will be.
// informed must be set unless the team may have tasks about which the core can't hear now.
func (m *Mover) Advance(informed bool) (wake time.Time) {
	if m.store.Paused() {
		m.volumes.Transfers.Disown(m.store.Now, "the masters were restored from a backup")
	}
	if !m.store.Cluster.Known || m.store.Paused() || !informed {
		return time.Time{}
	}
	m.reviewVolumes()
	wake = timers.Earliest(m.followConstraints(), m.volumes.EmptyTrash())
	wake = timers.Earliest(wake, m.volumes.Transfers.Advance(m.store.Now))
	wake = timers.Earliest(wake, m.review)
	m.forgetWaits()
	for _, a := range m.arrivals {
		wake = timers.Earliest(wake, a.wake(m.store.Now))
	}
	return wake
}

// holdSnapshots suspends snapshots, retention and deletions for the volumes that an open transfer reads or writes.
func (m *Mover) holdSnapshots(t *transfer.Transfer) {
	if !t.Open() {
		m.volumes.Snapshots.Release(t.ID)
		return
	}
	if t.Phase == api.Placing && t.Kind == api.Move {
		return
	}
	names := t.Names()
	for _, item := range t.Items {
		names = append(names, cmp.Or(item.Source, item.Name))
	}
	m.volumes.Snapshots.Hold(t.ID, slices.Compact(slices.Sorted(slices.Values(names)))...)
}

// Save implements transfer.World, as do the next methods.
func (m *Mover) Save(key string, value any) { m.store.Journal.Put(key, value) }

func (m *Mover) NewID() string { return m.store.NewOperationID() }

func (m *Mover) NewDataID() string { return m.store.NewDataID() }

func (m *Mover) Begin(id string, at volumes.Place, s volumes.Step) {
	m.store.Effects.Operations = append(m.store.Effects.Operations, effect.Operation{ID: id, Agent: at, Step: s})
}

func (m *Mover) Cancel(id string) {
	e := &m.store.Effects
	e.Operations = slices.DeleteFunc(e.Operations, func(w effect.Operation) bool { return w.ID == id })
	e.Cancel = append(e.Cancel, id)
}

func (m *Mover) Locate(p volumes.Place) (volumes.Place, transfer.Presence) {
	k := &m.store.Cluster
	n := cmp.Or(k.Find(p), k.Nodes[p.Agent])
	switch {
	case p.Agent == "":
		return p, transfer.Connected
	case n == nil || n.State == state.Unlisted || n.Verdict >= state.Missing:
		return p, transfer.Lost
	case n.State == state.Away || n.Verdict == state.Suspect:
		return p, transfer.Silent
	}
	disk := n.Disk
	if !n.Listed { // A new leader may know the agent only from an offer or a status, which don't name the disk.
		disk = p.Disk
	}
	return volumes.Place{Agent: n.ID, Disk: disk, Host: n.Host, Port: cmp.Or(n.Port, p.Port)}, transfer.Connected
}

func (m *Mover) Damaged(volume, snapshot, why string) {
	m.volumes.Snapshots.MarkDamaged(volume, snapshot, why)
}

func (m *Mover) Deleted(what volumes.Retire, at volumes.Place, kept *volumes.Aside) {
	m.volumes.Deleted(what, at, kept)
}

func (m *Mover) Purged(what volumes.Retire, at volumes.Place) { m.volumes.Purged(what, at) }

func (m *Mover) Check(t *transfer.Transfer) string {
	g := m.groupOf(t.Names()...)
	if t.Halts() {
		for _, s := range g.services() { // The wait must not make an update fail.
			s.ExtendDeadline(time.Minute)
		}
	}
	for _, task := range g.tasks {
		if g.mounts(t, task) && task.Lost() {
			return fmt.Sprintf("task %s may still run on %s, which does not answer", task.ID, task.Host)
		}
	}
	for _, v := range g.members {
		if slices.Contains(t.Names(), v.Name) && len(v.Copies) == 0 && !m.store.Cluster.Same(v.Place(), t.From) {
			return fmt.Sprintf("%s is on %s now", v.Title(), v.Host)
		}
	}
	early := t.Phase == api.Placing || t.Phase == api.Copying || t.Phase == api.Preparing
	mayCallOff := early && t.AutomaticMove()
	if n := m.store.Cluster.Find(t.From); mayCallOff && n != nil && !n.Leaving(m.store.Now) {
		return n.Host + " is no longer drained"
	}
	late := t.Phase == api.Finishing || t.Phase == api.Installing
	if to := m.store.Cluster.Find(t.To); to != nil && !t.InPlace() && !m.undeletesOnLeaving(t) && late {
		if why := g.whyNever(to, t); why != "" { // An update has arrived after the tasks had stopped.
			return fmt.Sprintf("%s can't take it: %s", to.Host, why)
		}
	}
	if why := m.pullImages(t, g); why != "" || !early {
		return why
	}
	return g.whyHeld()
}

func (m *Mover) Runs(t *transfer.Transfer) bool {
	g := m.groupOf(t.Names()...)
	scheduled := func(sl *state.Slot) bool { return sl.Service.Current.Schedule != nil && !sl.Service.Stopped() }
	return len(g.tasks) > 0 || slices.ContainsFunc(g.slots, scheduled)
}

func (m *Mover) Urgency(t *transfer.Transfer) (highest transfer.Urgency) {
	if t.User != "" {
		highest = transfer.Wanted
	}
	for _, item := range t.Items {
		if v := m.store.Volumes[item.Name]; v != nil {
			highest = max(highest, urgencyOf(v))
		}
	}
	return highest
}

// urgencyOf returns how urgent a transfer of a volume is for the services that mount it.
func urgencyOf(v *state.Volume) transfer.Urgency {
	for t := range v.Tasks {
		if !t.Lost() {
			return transfer.Wanted
		}
	}
	urgency := transfer.Unused
	for s := range v.Services {
		switch {
		case s.Stopped():
		case s.Current.Spec.Job == nil && !s.Current.Spec.OneShot():
			return transfer.Outage
		default:
			urgency = transfer.Wanted
		}
	}
	return urgency
}

func (m *Mover) JobDeadline(t *transfer.Transfer) (at time.Time) {
	if n := m.store.Cluster.Nodes[t.From.Agent]; n != nil {
		at = n.JobDeadline
	}
	return at
}

func (m *Mover) Waits(t *transfer.Transfer) string {
	g := m.groupOf(t.Names()...)
	for _, task := range g.tasks {
		if g.mounts(t, task) && !task.Stopping && !task.Version.Interruptible {
			return "waits for the end of task " + task.ID
		}
	}
	if why := g.whyOutOfTurn(t); why != "" {
		return why
	}
	if a := m.arrivals[t]; a != nil {
		return a.pullText(t.To.Host)
	}
	return ""
}

func (m *Mover) Stop(t *transfer.Transfer) (ended bool) {
	g := m.groupOf(t.Names()...)
	if t.Kind == api.Move { // An update may have added a volume, or a task's last status an anonymous one.
		for _, v := range g.on(t.From) {
			if !slices.Contains(t.Names(), v.Name) && v.Touched && m.volumes.Transfers.Of(v.Name) == nil {
				t.Items = append(t.Items, m.itemOf(v))
				m.holdSnapshots(t)
			}
		}
		for i, item := range t.Items {
			t.Items[i].Doubtful = m.isDoubtful(m.store.Volumes[item.Name])
		}
	}
	ended = true
	for _, task := range g.tasks {
		if !g.mounts(t, task) {
			continue
		}
		ended = false
		if s := task.Service(); task.Version.Interruptible && !task.Stopping {
			task.Stop(t.Title() + " needs that")
			if !slices.Contains(t.Stops, s.Title()) {
				t.Stops = append(t.Stops, s.Title())
			}
		}
	}
	return ended
}

func (m *Mover) Commit(t *transfer.Transfer) {
	m.noteDisplacement(t)
	g := m.groupOf(t.Names()...)
	g.takeHostPaths(t)
	tasks := g.tasks
	for _, item := range t.Items {
		for _, task := range tasks { // Only those of a lost machine are left.
			if m.store.Tasks[task.ID] == task && slices.Contains(task.Volumes(), item.Name) {
				lifecycle.WriteOff(task)
			}
		}
		if v := m.store.Volumes[item.Name]; v != nil && v.IsUnreported() && item.Snapshot == "" {
			volume.ForgetUnreported(m.store, v)
			continue
		}
		owner := volume.SlotWithout(m.store, item.Name)
		if !t.InPlace() {
			m.store.Inventory.Drop(t.From, item.Name)
		}
		m.store.Inventory.Drop(t.To, item.Name)
		isNew := m.store.Volumes[item.Name] == nil
		awaited := !m.store.Volumes[item.Name].HasData()
		keepMark(m.store.Volumes[item.Name], t)
		v := volume.Bind(m.store, item.Name, t.To, t.Data(item))
		if isNew && t.Kind == api.Restore && item.Source == "" { // It is the same volume again, so a project can own it again.
			v.Edit().Foreign = false
		}
		if t.Kind == api.Return {
			m.volumes.Undeleted(v, item.Snapshot)
		}
		if t.Kind != api.Move {
			v.Edit().Mixed = ""
			m.noteRestored(v, item, awaited)
		}
		if owner != nil {
			owner.Service.ClaimVolumes()
			owner.Service.MarkDirty()
		}
		if item.Snapshot == "" { // It counts as a new volume, so that retention keeps the snapshots with the old data.
			record := v.Edit()
			record.Touched = false
			record.Exists = false
			record.Created = m.store.Now
		}
		for s := range v.Users {
			s.ExtendDeadline(time.Minute)
		}
		if t.Kind != api.Move {
			m.volumes.Snapshots.Installed(item.Name, item.Snapshot)
		}
		m.volumes.Snapshots.Soon(item.Name)
	}
	for _, v := range g.on(t.From) {
		if t.Kind == api.Recover && v.IsUnreported() {
			volume.ForgetUnreported(m.store, v)
		}
	}
	if n := m.store.Cluster.Find(t.To); n != nil && (n.State == state.Draining || n.Scheduled(m.store.Now)) {
		m.review = m.store.Now.Add(time.Millisecond) // The volumes must leave that agent.
	}
	m.store.HurryOffers()
}

func (m *Mover) Resumed(t *transfer.Transfer) (why string, failed bool) {
	for _, sl := range m.groupOf(t.Names()...).slots {
		s := sl.Service
		switch {
		case s.Current.Spec.OneShot() || sl.Available():
		case sl.Done == api.GaveUp || sl.Failures >= 3 && runs(sl):
			return s.Title() + " does not start: " + status.LastFailure(s), true
		case runs(sl) && why == "":
			why = s.Title() + " is not ready: " + cmp.Or(status.ExplainSlots(s, m.placer).Text, "it is starting")
		}
	}
	return why, false
}

func (m *Mover) Unrecorded(t *transfer.Transfer) (name, failure string) {
	for _, item := range t.Items {
		forks := t.Kind != api.Move && item.Snapshot != "" // An empty start begins other data.
		if lacks, why := m.volumes.Snapshots.LacksFork(item.Name); lacks && forks {
			return m.store.CurrentName(item.Name), why
		}
	}
	return "", ""
}

var severities = map[api.TransferPhase]api.Severity{api.Done: api.SeveritySuccess, api.Aborted: api.SeverityError}

func (m *Mover) Changed(t *transfer.Transfer) {
	m.holdSnapshots(t)
	if !t.Open() {
		m.dropArrival(t)
		m.noteGeneration(t)
		m.markMixed(t)
		m.noteInstall(t)
	}
	message := ""
	switch shown := t.Show(); {
	case t.Phase == api.Placing:
		message = t.Title() + " begins"
	case t.Phase == api.Aborted:
		message = t.Title() + " has failed: " + t.Message
		m.noteSetback(t)
	case shown.DowntimeSeconds > 0:
		message = fmt.Sprintf("%s has succeeded; downtime of %s: %.1fs", t.Title(), strings.Join(t.Stops, ", "), shown.DowntimeSeconds)
	case t.Phase == api.Done:
		message = t.Title() + " has succeeded"
	}
	if message != "" {
		m.report(severities[t.Phase], message, t.Names()...)
	}
	if t.Phase == api.Aborted { // Its services may start again.
		for _, name := range t.Names() {
			m.markUsersDirty(name)
		}
	}
}

// maxUnconfirmed bounds VolumeRecord.Unconfirmed. After more failures than that without a list of the agent, a user must choose the copy.
const maxUnconfirmed = 10

// noteInstall records the generation of a transfer that has failed while its agent may have replaced the data.
func (m *Mover) noteInstall(t *transfer.Transfer) {
	for _, name := range t.Names() {
		v := m.store.Volumes[name]
		if v == nil || !t.Committed.IsZero() {
			continue
		}
		if t.InPlace() && t.State.Generation != 0 {
			earlier := v.Unconfirmed[max(len(v.Unconfirmed)-maxUnconfirmed+1, 0):]
			v.Edit().Unconfirmed = append(slices.Clone(earlier), t.State.Generation)
		}
		if len(v.Unconfirmed) > 0 { // The agent may have reported it while this or a later transfer was open.
			m.volumes.Compare(v)
		}
	}
}

// noteGeneration records the highest generation that the agents may have seen for the volumes of a transfer.
func (m *Mover) noteGeneration(t *transfer.Transfer) {
	for _, name := range t.Names() {
		if v := m.store.Volumes[name]; v != nil && v.LastGeneration < t.LastGeneration() {
			v.Edit().LastGeneration = t.LastGeneration()
		}
	}
}

func (m *Mover) Generation(t *transfer.Transfer) (highest int64) {
	for _, name := range t.Names() {
		if v := m.store.Volumes[name]; v != nil {
			highest = max(highest, v.LastGeneration, v.Data.Generation)
		}
		highest = max(highest, m.volumes.HighestGeneration(name))
	}
	return highest
}

func (m *Mover) markUsersDirty(name string) {
	if sl := volume.SlotWithout(m.store, name); sl != nil {
		sl.Service.MarkDirty()
		m.store.ReviveOffers()
	}
	if v := m.store.Volumes[name]; v != nil {
		for _, s := range state.SortedServices(v.Users) {
			s.MarkDirty()
			m.store.ReviveOffers()
		}
	}
}

// report publishes an event about the given volumes, in the first volume's project.
func (m *Mover) report(severity api.Severity, message string, volumes ...string) {
	project := m.store.ProjectOf(volumes[0])
	e := api.Event{Kind: api.TransferEvent, Severity: severity, Scope: api.Scope{Project: project}, Message: message}
	m.store.Report(m.store.AboutVolumes(e, volumes...))
}

func (m *Mover) RetainCopy(name string, old api.OldCopy, used string) {
	if used != "" {
		m.store.Inventory.Drop(volumes.Place{Agent: old.AgentID}, used)
	}
	v := m.store.Volumes[name]
	if v == nil && old.Name != "" { // The agent had a volume of that name, which no service of the team has used.
		m.report("", fmt.Sprintf("%s keeps its former volume %s as %s", old.Host, name, old.Name), name)
	}
	if v == nil {
		return
	}
	v.Edit().OldCopies = slices.DeleteFunc(slices.Clone(v.OldCopies), func(o api.OldCopy) bool {
		return o.Host == old.Host && (o.Name == used || o.Name == old.Name)
	})
	m.markUsersDirty(name)
	if old.Name == "" {
		return
	}
	v.Edit().OldCopies = append(v.OldCopies[max(len(v.OldCopies)+1-maxOldCopies, 0):], old)
	text := fmt.Sprintf("%s keeps the old copy %s (%s)", old.Host, m.store.CurrentName(old.Name), readable.Bytes(float64(old.Bytes)))
	if old.Newer {
		text = fmt.Sprintf("%s is back with writes up to %s that volume %s lacks, and keeps them as %s; "+
			"`mezzo volumes return %[4]s` would replace the volume with that copy",
			old.Host, old.Written.UTC().Format(time.RFC3339), v.CurrentName(), m.store.CurrentName(old.Name))
	}
	m.report("", text, name)
}

// List returns the active transfers, and those that have ended lately, without their team.
func (m *Mover) List(project string) (all []api.Transfer) {
	for _, t := range m.volumes.Transfers.All() {
		belongs := func(name string) bool {
			return m.store.Volumes[name] != nil && m.store.Volumes[name].Project == project
		}
		if project == "" || slices.ContainsFunc(t.Names(), belongs) {
			all = append(all, m.volumes.ShowTransfer(t.Show()))
		}
	}
	return all
}

// HoldBack splits status updates into those that the shell may acknowledge now, and those that it must pass here again after the
// next Flush. The master would otherwise report an agent as drained while a move still needs it.
func (m *Mover) HoldBack(updates []*v1.TaskStatus) (now, later []*v1.TaskStatus) {
	for _, s := range updates {
		repeats := func(other *v1.TaskStatus) bool { return string(other.GetUuid()) == string(s.GetUuid()) }
		if !m.holdsDrain(s) {
			now = append(now, s)
		} else if !slices.ContainsFunc(later, repeats) {
			later = append(later, s)
		}
	}
	return now, later
}

func (m *Mover) holdsDrain(s *v1.TaskStatus) bool {
	n := m.store.Cluster.Nodes[s.GetAgentId().GetValue()]
	needsLastAck := !state.IsLive(s.GetState()) && len(s.GetUuid()) > 0
	if n == nil || n.State != state.Draining || !needsLastAck {
		return false
	}
	return slices.ContainsFunc(m.volumes.Transfers.Active(), func(t *transfer.Transfer) bool {
		return t.Open() && t.Kind == api.Move && t.From.Is(n.Place())
	})
}

func (m *Mover) isMoving(volume string) bool { return m.volumes.Transfers.Open(volume) != nil }

// Explain returns what a transfer does to a service, or why its volume stays. halts is set if the transfer blocks its tasks.
func (m *Mover) Explain(s *state.Service) (text string, halts bool) {
	if s.Removed || s.Stopped() {
		return "", false
	}
	for _, v := range s.Volumes {
		if t := m.volumes.Transfers.Open(v.Name); t != nil && (text == "" || t.Halts()) {
			text, halts = strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", t.Title(), t.Phase, t.Message), ": "), t.Halts()
		} else if v.Mixed != "" && !halts {
			text, halts = volume.WhyMixed(v), true
		} else if text == "" {
			text = m.WhyVolumeStays(v)
		}
	}
	for _, t := range s.AllTasks() {
		if why := m.waits[t]; m.stillWaits(t) && !slices.ContainsFunc(t.Volumes(), m.isMoving) {
			return strings.TrimPrefix(text+"; the drain of "+t.Host+" "+why.text(), "; "), halts
		}
	}
	return text, halts
}
