package core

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
	"mezzo/components/services/transfer"
	"mezzo/internal/timers"
)

// Package transfer decides the steps of moves and restores. This file is its view of tasks, volumes and agents.

// maxOldCopies limits the old copies that the core remembers of a volume. Their agents still list older ones.
const maxOldCopies = 20

// transfers is the core's state about moves and restores. Only the book is stored.
type transfers struct {
	book     *transfer.Book
	arrivals map[*transfer.Transfer]*arrival // of open transfers
	// planned has the transfers of the plan that is being made, so that they don't count on the same room.
	planned []*transfer.Transfer

	// setbacks has the volumes that should leave their agent and have not, by name. See evacuate.go.
	setbacks map[string]setback
	watching bool      // the last review has found such a volume
	review   time.Time // when to look for such volumes again; zero: only after a change
	reviewed time.Time // when the last review ran
}

// loadTransfers reads the records of transfers.
func loadTransfers(c *Core, records map[string][]byte) (err error) {
	x := &c.cluster.transfers
	x.arrivals = map[*transfer.Transfer]*arrival{}
	if x.book, err = transfer.Load(mover{c}, records); err != nil {
		return err
	}
	for _, t := range x.book.Active() {
		holdSnapshots(c, t)
	}
	return nil
}

// advanceTransfers takes the steps that are due, and returns when more will be.
func advanceTransfers(c *Core) (wake time.Time) {
	x := &c.cluster.transfers
	if c.cfg.paused() {
		x.book.Disown(c.now, "the masters were restored from a backup")
	}
	if !c.cluster.known || c.cfg.paused() || c.subscribed.IsZero() && !c.Empty() {
		return time.Time{}
	}
	reviewVolumes(c)
	wake = timers.Earliest(x.book.Advance(c.now), x.review)
	for _, a := range x.arrivals {
		wake = timers.Earliest(wake, a.wake(c.now))
	}
	return wake
}

// bound returns the transfers before t that will bring a group to an agent.
func (x *transfers) bound(n *node, t *transfer.Transfer) (all []*transfer.Transfer) {
	for _, other := range slices.Concat(x.book.Active(), x.planned) {
		if other == t {
			break
		}
		if other.To.Agent == n.ID && other.Committed.IsZero() && !other.InPlace() {
			all = append(all, other)
		}
	}
	return all
}

// holdSnapshots suspends snapshots, retention and deletions for the volumes that an open transfer reads or writes.
func holdSnapshots(c *Core, t *transfer.Transfer) {
	if !t.Open() {
		c.keeper.Release(t.ID)
		return
	}
	if t.Phase == api.Placing && t.Kind == api.Move {
		return
	}
	names := t.Names()
	for _, item := range t.Items {
		names = append(names, cmp.Or(item.Source, item.Name))
	}
	c.keeper.Hold(t.ID, slices.Compact(slices.Sorted(slices.Values(names)))...)
}

// mover is the transfer.World of a Core.
type mover struct{ core *Core }

func (m mover) Save(key string, value any) { m.core.store.put(key, value) }

func (m mover) NewID() string { return newStepID(m.core) }

func (m mover) Begin(id string, at volumes.Place, s volumes.Step) {
	m.core.effects.Work = append(m.core.effects.Work, Work{ID: id, Agent: at, Step: s})
}

func (m mover) Cancel(id string) {
	e := &m.core.effects
	e.Work = slices.DeleteFunc(e.Work, func(w Work) bool { return w.ID == id })
	e.Cancel = append(e.Cancel, id)
}

func (m mover) Locate(p volumes.Place) (volumes.Place, transfer.Presence) {
	return m.core.cluster.locate(p)
}

func (m mover) Damaged(volume, snapshot, why string) {
	m.core.keeper.MarkDamaged(volume, snapshot, why)
}

func (m mover) Check(t *transfer.Transfer) string {
	c := m.core
	g := groupOf(c, t.Names()...)
	if t.Halts() {
		for _, s := range g.services() { // The wait must not make an update fail.
			s.Rollout.grant(c.now, time.Minute)
		}
	}
	for _, task := range g.tasks {
		if g.mounts(t, task) && task.lost() {
			return fmt.Sprintf("task %s may still run on %s, which does not answer", task.ID, task.Host)
		}
	}
	for _, v := range g.volumes {
		if slices.Contains(t.Names(), v.Name) && len(v.Copies) == 0 && !c.cluster.same(v.place(), t.From) {
			return fmt.Sprintf("%s is on %s now", v.title(), v.Host)
		}
	}
	early := t.Phase == api.Placing || t.Phase == api.Copying || t.Phase == api.Preparing
	if n := c.cluster.find(t.From); early && t.User == "" && t.Kind == api.Move && n != nil && !n.leaving(c.now) {
		for _, task := range g.tasks {
			task.drained = false
		}
		return n.Host + " is no longer drained"
	}
	if to := c.cluster.find(t.To); to != nil && !t.InPlace() && (t.Phase == api.Finishing || t.Phase == api.Installing) {
		if why := g.whyTied(to, t); why != "" { // An update has arrived after the tasks had stopped.
			return fmt.Sprintf("%s can't take it: %s", to.Host, why)
		}
	}
	if why := pullImages(c, t, g); why != "" || !early {
		return why
	}
	return g.whyHeld()
}

func (m mover) Runs(t *transfer.Transfer) bool {
	g := groupOf(m.core, t.Names()...)
	scheduled := func(sl *slot) bool { return sl.service.current.schedule != nil && !stopped(sl.service) }
	return len(g.tasks) > 0 || slices.ContainsFunc(g.slots, scheduled)
}

func (m mover) Waits(t *transfer.Transfer) string {
	c := m.core
	g := groupOf(c, t.Names()...)
	for _, task := range g.tasks {
		s := task.slot.service
		switch {
		case !g.mounts(t, task) || task.Stopping:
		case !interruptible(task):
			return "waits for the end of task " + task.ID
		case hasMembers(s) && task.available() && membersDown(s) > 0:
			return fmt.Sprintf("waits until all replicas of %s are ready, because each has its own data", s.title())
		case hasMembers(s) && isUnheard(s):
			return fmt.Sprintf("waits for the states of the replicas of %s", s.title())
		}
	}
	if a := c.cluster.transfers.arrivals[t]; a != nil {
		return a.pullText(t.To.Host)
	}
	return ""
}

// isUnheard reports whether a task of a service may have ended while no master led.
func isUnheard(s *service) bool {
	return slices.ContainsFunc(liveTasks(s), func(t *task) bool { return !t.confirmed })
}

func (m mover) Stop(t *transfer.Transfer) (ended bool) {
	c := m.core
	g := groupOf(c, t.Names()...)
	if t.Kind == api.Move { // An update may have added a volume, or a task's last status an anonymous one.
		for _, v := range g.on(t.From) {
			if !slices.Contains(t.Names(), v.Name) && v.Touched && c.cluster.transfers.book.Of(v.Name) == nil {
				t.Items = append(t.Items, itemOf(c, v))
				holdSnapshots(c, t)
			}
		}
		for i, item := range t.Items {
			t.Items[i].Doubtful = isDoubtful(c, c.volumes[item.Name])
		}
	}
	ended = true
	for _, task := range g.tasks {
		if !g.mounts(t, task) {
			continue
		}
		ended = false
		if s := task.slot.service; interruptible(task) && !task.Stopping {
			task.stop(t.Title() + " needs that")
			s.unsettle()
			if !slices.Contains(t.Stops, s.title()) {
				t.Stops = append(t.Stops, s.title())
			}
		}
	}
	return ended
}

func (m mover) Commit(t *transfer.Transfer) {
	c := m.core
	tasks := groupOf(c, t.Names()...).tasks
	for _, item := range t.Items {
		for _, task := range tasks { // Only those of a lost machine are left.
			if c.tasks[task.ID] == task && slices.Contains(task.volumes(), item.Name) {
				writeOff(task)
			}
		}
		owner := slotWithout(c, item.Name)
		v := tie(c, item.Name, t.To)
		if t.Kind != api.Move {
			v.Mixed = ""
		}
		if owner != nil {
			owner.service.claimVolumes()
			owner.service.unsettle()
		}
		if item.Snapshot == "" { // It counts as a new volume, so that retention keeps the snapshots with the old data.
			v.Touched, v.Exists, v.Created = false, false, c.now
		}
		for s := range v.users {
			s.Rollout.grant(c.now, time.Minute)
		}
		c.keeper.Soon(item.Name)
	}
	c.revive.hurried = true
}

// writeOff ends a task whose machine is known to be off. A command that must not run twice counts as failed.
func writeOff(t *task) {
	if interruptible(t) {
		abandon(t)
		return
	}
	rememberAbandoned(t)
	t.end(v1.TaskState_TASK_GONE_BY_OPERATOR, "its machine is lost", vanished)
}

func (m mover) Resumed(t *transfer.Transfer) (why string, failed bool) {
	for _, sl := range groupOf(m.core, t.Names()...).slots {
		s := sl.service
		switch {
		case s.current.spec.OneShot() || slices.ContainsFunc(sl.Tasks, (*task).available):
		case sl.Done == api.GaveUp || sl.Failures >= 3 && runs(sl):
			return s.title() + " does not start: " + s.status().lastFailure(), true
		case runs(sl) && why == "":
			why = s.title() + " is not ready: " + cmp.Or(s.status().explainSlots(), "it is starting")
		}
	}
	return why, false
}

func (m mover) Changed(t *transfer.Transfer) {
	c := m.core
	holdSnapshots(c, t)
	if !t.Open() {
		dropArrival(c, t)
		noteGeneration(c, t)
		markMixed(c, t)
	}
	message := ""
	switch shown := t.Show(); {
	case t.Phase == api.Placing:
		message = t.Title() + " begins"
	case t.Phase == api.Aborted:
		message = t.Title() + " has failed: " + t.Message
		noteSetback(c, t)
	case t.Phase == api.Done && shown.DowntimeSeconds > 0:
		message = fmt.Sprintf("%s has succeeded; downtime of %s: %.1fs", t.Title(), strings.Join(t.Stops, ", "), shown.DowntimeSeconds)
	case t.Phase == api.Done:
		message = t.Title() + " has succeeded"
	}
	if message != "" {
		reportTransfer(c, message, t.Names()...)
	}
	if t.Phase == api.Aborted { // Its services may start again.
		for _, name := range t.Names() {
			unsettleUsers(c, name)
		}
	}
}

// noteGeneration records the highest generation that the agents may have seen for the volumes of a transfer.
func noteGeneration(c *Core, t *transfer.Transfer) {
	for _, name := range t.Names() {
		if v := c.volumes[name]; v != nil && v.Generation < t.LastGeneration() {
			v.Generation = t.LastGeneration()
			c.saveVolume(v)
		}
	}
}

func (m mover) Generation(t *transfer.Transfer) (highest int64) {
	for _, name := range t.Names() {
		if v := m.core.volumes[name]; v != nil {
			highest = max(highest, v.Generation)
		}
	}
	return highest
}

func unsettleUsers(c *Core, volume string) {
	if sl := slotWithout(c, volume); sl != nil {
		sl.service.unsettle()
		c.stale = true
	}
	if v := c.volumes[volume]; v != nil {
		for _, s := range sortedServices(v.users) {
			s.unsettle()
			c.stale = true
		}
	}
}

// reportTransfer publishes an event about the given volumes, in the first volume's project.
func reportTransfer(c *Core, message string, volumes ...string) {
	project := api.ProjectOfVolume(volumes[0])
	if v := c.volumes[volumes[0]]; v != nil {
		project = v.Project
	}
	c.report(AboutVolumes(c, api.Event{Kind: api.TransferEvent, Scope: api.Scope{Project: project}, Message: message}, volumes...))
}

func (m mover) SetAside(name string, old api.OldCopy, used string) {
	c := m.core
	v := c.volumes[name]
	if v == nil && old.Name != "" { // The agent had a volume of that name, which no service of the team has used.
		reportTransfer(c, fmt.Sprintf("%s keeps its former volume %s as %s", old.Host, name, old.Name), name)
	}
	if v == nil {
		return
	}
	v.OldCopies = slices.DeleteFunc(slices.Clone(v.OldCopies), func(o api.OldCopy) bool {
		return o.Host == old.Host && (o.Name == used || o.Name == old.Name)
	})
	c.saveVolume(v)
	unsettleUsers(c, name)
	if old.Name == "" {
		return
	}
	v.OldCopies = append(v.OldCopies[max(len(v.OldCopies)+1-maxOldCopies, 0):], old)
	text := fmt.Sprintf("%s keeps the old copy %s (%s)", old.Host, old.Name, readable.Bytes(float64(old.Bytes)))
	if old.Newer {
		text = fmt.Sprintf("%s is back with writes up to %s that volume %s lacks, and keeps them as %s; "+
			"`mezzo volumes return %[4]s` would replace the volume with that copy",
			old.Host, old.Written.UTC().Format(time.RFC3339), name, old.Name)
	}
	reportTransfer(c, text, name)
}

// Transfers returns the active transfers, and those that have ended lately, without their team.
func Transfers(c *Core, project string) (all []api.Transfer) {
	for _, t := range c.cluster.transfers.book.All() {
		belongs := func(name string) bool { return c.volumes[name] != nil && c.volumes[name].Project == project }
		if project == "" || slices.ContainsFunc(t.Names(), belongs) {
			all = append(all, t.Show())
		}
	}
	return all
}

// HoldBack splits status updates into those that the shell may acknowledge now, and those that it must pass here again after the
// next Flush. The master would otherwise report an agent as drained while a move still needs it.
func HoldBack(c *Core, updates []*v1.TaskStatus) (now, later []*v1.TaskStatus) {
	for _, s := range updates {
		repeats := func(other *v1.TaskStatus) bool { return string(other.GetUuid()) == string(s.GetUuid()) }
		if !holdsDrain(c, s) {
			now = append(now, s)
		} else if !slices.ContainsFunc(later, repeats) {
			later = append(later, s)
		}
	}
	return now, later
}

func holdsDrain(c *Core, s *v1.TaskStatus) bool {
	n := c.cluster.nodes[s.GetAgentId().GetValue()]
	if n == nil || n.state != draining || isLive(s.GetState()) || len(s.GetUuid()) == 0 {
		return false
	}
	return slices.ContainsFunc(c.cluster.transfers.book.Active(), func(t *transfer.Transfer) bool {
		return t.Open() && t.Kind == api.Move && t.From.Is(n.place())
	})
}

// showTransfer completes the status of a volume.
func showTransfer(c *Core, v *volume, out *api.Volume) {
	out.Pinned, out.OldCopies = v.Pinned, slices.Clone(v.OldCopies)
	if t := c.cluster.transfers.book.Of(v.Name); t != nil {
		out.Transfer = new(t.ShowBriefly())
	}
}

// explainTransfer returns what a transfer does to a service, or why its volume stays. halts is set if the transfer blocks its tasks.
func explainTransfer(s *service) (text string, halts bool) {
	x := &s.core.cluster.transfers
	if s.Removed || stopped(s) {
		return "", false
	}
	for _, v := range s.volumes {
		if t := x.book.Open(v.Name); t != nil && (text == "" || t.Halts()) {
			text, halts = strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", t.Title(), t.Phase, t.Message), ": "), t.Halts()
		} else if v.Mixed != "" && !halts {
			text, halts = whyMixed(v), true
		} else if why := x.setbacks[v.Name].why; why != "" && text == "" {
			text = why
		}
	}
	return text, halts
}
