package volumemove

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/lifecycle"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// maxTransfers is the number of active transfers at which users can start no more moves and restores.
const maxTransfers = 100

// requester plans the transfers for one request, and collects refusals and notes in its Proposal.
type requester struct {
	*Mover
	*proposal.Proposal
	api.TransferRequest
	unanswered []string // see Start
}

// Start plans the move, restore, recovery, return or undelete that a user requests, and starts it unless
// req.DryRun is set. It returns the transfers without waiting for them; the caller fills in their team. A
// recovery returns one transfer for each group on the lost machine, some of which may be impossible. For the
// other kinds, an impossible plan is an error, and repeating a request with the same ID returns the existing
// transfer.
//
// allowed must return an error if the user may not read or write a volume. unanswered contains one sentence for
// each snapshot store that has not reported which volumes it contains, so that the masters may not know all
// snapshots.
//
// Errors: *proposal.Refusal; errs.Unavailable while agents are still reconnecting; the error of allowed.
func (m *Mover) Start(
	now time.Time, req api.TransferRequest, user string, allowed func(volume string) error, unanswered []string,
) (api.Transfers, error) {
	m.store.SetNow(now)
	for _, t := range m.volumes.Transfers.All() {
		if req.ID != "" && t.Request == req.ID && t.Kind != api.Recover {
			return api.Transfers{Transfers: []api.Transfer{m.volumes.ShowTransfer(t.Show())}}, nil
		}
	}
	p := proposal.New(m.store, "")
	if req.As != "" && m.store.Resolve(req.As) == m.store.Resolve(req.Volume) {
		p.Refuse(errs.Conflict, "", "--as %s is no copy, but volume %s itself; choose a name that this volume has never had",
			req.As, m.store.CurrentName(m.store.Resolve(req.As)))
	} else if _, err := m.store.OwnName(req.As); err != nil {
		p.Refuse(errs.Conflict, "", "--as: %s; choose another name for the copy",
			api.Renamed(req.As, m.store.CurrentName(m.store.Resolve(req.As))))
	}
	req.As = m.store.Resolve(req.As)
	if _, _, isCopy := volumes.ParseAside(req.Snapshot); isCopy {
		req.Snapshot, _ = p.OwnName(req.Snapshot)
	}
	if !p.Refused() {
		req.Volume, _ = p.OwnName(req.Volume)
	}
	if _, err := p.Result(); err != nil {
		return api.Transfers{}, err
	}
	return m.start(now, req, user, allowed, unanswered)
}

// start does the work of Start for a request that is no repetition, and whose volume names are already own
// names.
func (m *Mover) start(
	now time.Time, req api.TransferRequest, user string, allowed func(volume string) error, unanswered []string,
) (api.Transfers, error) {
	tracker := m.volumes.Transfers
	var out api.Transfers
	r := requester{m, proposal.New(m.store, ""), req, unanswered}
	plan := r.planAll()
	for _, t := range plan {
		for _, item := range t.Items {
			if err := cmp.Or(allowed(item.Name), allowed(cmp.Or(item.Source, item.Name))); err != nil {
				return out, err
			}
		}
	}
	// Whatever is missing, whether a target, an old copy or a snapshot, may be on an agent that is still reconnecting.
	isImpossible := func(t *transfer.Transfer) bool { return t.Phase == api.Impossible }
	_, refusal := r.Result()
	fails := refusal != nil && !errors.Is(refusal, errs.Unavailable) || slices.ContainsFunc(plan, isImpossible)
	if fails && m.store.Cluster.AwaitsAgents(now) {
		return out, fmt.Errorf("%s: %w", state.AwaitedText, errs.Unavailable)
	}
	for _, t := range plan {
		if t.Phase == api.Impossible && req.Kind != api.Recover {
			r.Refuse(errs.Conflict, "", "can't %s volume %s: %s", req.Kind, m.store.CurrentName(req.Volume), t.Message)
		}
	}
	r.checkConfirmed(plan)
	if _, err := r.Result(); err != nil {
		return out, err
	}
	for _, t := range plan {
		if t.Phase == api.Planned && !req.DryRun {
			t.Request, t.User = req.ID, user
			tracker.Start(now, t)
		}
		out.Transfers = append(out.Transfers, m.volumes.ShowTransfer(t.Show()))
	}
	isPossible := func(t *transfer.Transfer) bool { return !isImpossible(t) }
	out.Notes, out.Idle = r.Plan.Notes, req.Kind == api.Recover && !r.HasSteps() && !slices.ContainsFunc(plan, isPossible)
	if req.DryRun {
		return out, nil
	}
	_, err := r.Apply()
	return out, err
}

// checkConfirmed refuses the request if the plan would give a volume other data than the user confirmed after a
// dry run, for example because a newer snapshot has appeared since.
func (r requester) checkConfirmed(plan []*transfer.Transfer) {
	if r.Confirmed == nil {
		return
	}
	confirmed := slices.Sorted(slices.Values(r.Confirmed))
	for _, t := range plan {
		for _, item := range t.Items {
			shown := r.volumes.ShowItem(item.TransferVolume)
			if _, ok := slices.BinarySearch(confirmed, shown.Confirmation(r.store.Config.Role)); !ok && t.Phase == api.Planned {
				r.Refuse(errs.Conflict, "", "volume %s would get other data than the plan has shown; run the command again to see the new plan",
					shown.Name)
				return
			}
		}
	}
}

// given returns the name of the request's volume as its user knows it.
func (r requester) given() string { return r.store.CurrentName(r.Volume) }

// planAll plans the transfers of the request, according to its kind. It records a refusal if the request is
// invalid.
func (r requester) planAll() []*transfer.Transfer {
	var to *state.Node
	switch {
	case !r.store.Cluster.Known:
		r.Refuse(errs.Unavailable, "", "the leading master does not know the agents yet; try again")
	case r.Kind == api.Recover:
		return r.planRecover()
	case len(r.volumes.Transfers.Active()) >= maxTransfers:
		r.Refuse(errs.Exhausted, "", "the team has %d transfers in progress; wait for some of them", maxTransfers)
	case r.Agent != "":
		to = r.target()
	}
	v := r.store.Volumes[r.Volume]
	var t *transfer.Transfer
	switch {
	case r.Refused():
	case r.Kind == api.Restore:
		t = r.planRestore(to)
	case r.Kind == api.Undelete:
		t = r.planUndelete()
	case r.Kind == api.Return && (v == nil || v.Agent == ""):
		t = r.planReturn(&state.Volume{VolumeRecord: state.VolumeRecord{Name: r.Volume}}, to)
	case r.Kind != api.Move && r.Kind != api.Return:
		r.Refuse(errs.Invalid, "", "the kind %.40q is unknown", r.Kind)
	case v == nil || v.IsHostPaths():
		r.Refuse(errs.NotFound, "", "there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another", r.given())
	case v.Agent == "":
		r.Refuse(errs.Conflict, "", "volume %s is on no agent yet", r.given())
	case r.Kind == api.Return:
		t = r.planReturn(v, to)
	case to != nil && v.On(to):
		r.Refuse(errs.Conflict, "", "volume %s is on %s already", r.given(), to.Host)
	default:
		t = r.groupOf(v.Name).planMove(v, to)
	}
	if t == nil {
		return nil
	}
	return []*transfer.Transfer{t}
}

// target returns the registered agent that the request names by ID or host. It refuses the request and returns
// nil unless exactly one agent matches.
func (r requester) target() *state.Node {
	found := slices.DeleteFunc(slices.Clone(r.store.Cluster.Sorted()), func(n *state.Node) bool {
		return !n.Registered() || n.ID != r.Agent && n.Host != r.Agent
	})
	switch len(found) {
	case 0:
		r.Refuse(errs.NotFound, "", "agent %.100q is not registered; `mezzo agents` lists them", r.Agent)
	case 1:
		return found[0]
	default:
		r.Refuse(errs.Invalid, "", "%d agents are on %s; give the ID of one", len(found), r.Agent)
	}
	return nil
}

// planRestore plans the restore of the snapshot that the request names, or else of the volume's latest snapshot
// (snapshots.Controller.Newest). The other volumes that were snapshotted at the same instant are restored too,
// unless the user passes --alone or --as. Existing data is replaced only with --replace. If to is nil, the
// volume stays on its agent, provided that the agent answers. planRestore returns nil after a refusal.
func (r requester) planRestore(to *state.Node) *transfer.Transfer {
	s, ok := r.volumes.Snapshots.Newest(r.Volume)
	if !ok {
		s, ok = r.anyUnreachable(r.Volume) // The refusal then names its store.
	}
	if r.Snapshot != "" {
		var err error
		if s, err = r.volumes.Snapshots.Find(r.Volume, r.Snapshot); err != nil {
			r.Refuse(errs.NotFound, "", "%s", errs.Text(err))
			return nil
		}
	} else if doubt := r.doubtOf([]string{r.Volume}, r.unanswered); !ok && doubt != "" {
		r.Refuse(errs.Conflict, "", "%s; repeat the command when that store can be read", doubt)
		return nil
	} else if !ok {
		r.Refuse(errs.NotFound, "", "volume %.130q has no snapshot that can be restored; `mezzo volumes snapshots` lists them", r.given())
		return nil
	}
	t := &transfer.Transfer{Kind: api.Restore, Phase: api.Planned, Items: []transfer.Item{restoreItem(cmp.Or(r.As, r.heirOf(r.Volume)), s)}}
	if why := whyUnusable(s); why != "" {
		forbid(t, "snapshot %s %s", s.ID, why)
	}
	if r.Snapshot == "" {
		r.checkStore(t, r.Volume)
		isFormer := func(o api.Snapshot) bool { return o.Former && whyUnusable(o) == "" }
		if all := r.volumes.Snapshots.Snapshots(r.Volume); !s.Former && slices.ContainsFunc(all, isFormer) {
			t.Warnings = append(t.Warnings, fmt.Sprintf("the snapshot is of the present volume; `--snapshot %.12s` gets the last one of an "+
				"earlier volume with that name", all[slices.IndexFunc(all, isFormer)].ID))
		}
	}
	for _, other := range r.volumes.Snapshots.AtPoint(s.Point) {
		switch why := whyUnusable(other); {
		case other.Volume == s.Volume:
		case r.Alone || r.As != "":
			r.Note("snapshot %s of volume %s is from the same moment, and is not restored", other.ID, r.store.CurrentName(other.Volume))
		case why != "":
			forbid(t, "the snapshot of volume %s from the same moment %s; --alone leaves it out", r.store.CurrentName(other.Volume), why)
		case r.Snapshot == "" && whyNotImplied(other, s) != "":
			forbid(t, "the snapshot of volume %s from the same moment %s; --alone leaves it out, and `--snapshot %.12s` restores it too",
				r.store.CurrentName(other.Volume), whyNotImplied(other, s), s.ID)
		default:
			t.Items = append(t.Items, restoreItem(r.heirOf(other.Volume), other))
		}
	}
	if s.Former && r.store.Volumes[s.Volume] != nil {
		t.Warnings = append(t.Warnings, "the snapshot is of an earlier volume with that name")
	}
	added := 0
	for _, name := range t.Names() {
		if sl := volume.SlotWithout(r.store, name); sl != nil && sl.HasReachableTask() {
			forbid(t, "replica %d of %s runs with an empty volume %s, and may write to it at any moment; run `mezzo stop %[2]s` first",
				sl.Number, sl.Service.Title(), r.store.CurrentName(name))
		}
		switch v := r.store.Volumes[name]; {
		case v == nil:
			added++
		case v.Agent == "":
		case !r.Replace:
			forbid(t, "volume %s exists on %s; --replace sets that data aside, and --as NAME restores a copy", v.CurrentName(), v.Host)
		case t.From.Agent != "" && !r.store.Cluster.Same(t.From, v.Place()):
			forbid(t, "volume %s is on %s now, apart from the others; --alone restores one volume", v.CurrentName(), v.Host)
		default:
			t.From = v.Place()
		}
	}
	r.Proposal.CheckNewVolumes(added)
	if home := r.store.Cluster.Find(t.From); to == nil && home != nil && home.Verdict == state.Present {
		to = home
	}
	return r.groupOf(t.Names()...).complete(t, to)
}

// planReturn plans the return of v to the old copy that the request names, or else to the last listed copy that
// was ever in use. The target is the agent that stores the copy; if to is not nil, only copies on its host
// count. The group's other volumes return too, if the same transfer set copies of them aside there. planReturn
// returns nil after a refusal.
func (r requester) planReturn(v *state.Volume, to *state.Node) *transfer.Transfer {
	var old *api.OldCopy
	copies := r.retainedCopies(v.Name)
	for i, o := range copies {
		meant := o.Name == r.Snapshot || r.Snapshot == "" && !o.Unused
		if (to == nil || o.Host == to.Host) && meant {
			old = &copies[i]
		}
	}
	if old == nil {
		r.Refuse(errs.NotFound, "", "volume %s has no such old copy; `mezzo volumes` lists those that are set aside", r.given())
		return nil
	}
	if to = r.oldCopyAgent(*old); to == nil {
		r.Refuse(errs.Conflict, "", "the copy %s is on %s, which is away", r.store.CurrentName(old.Name), old.Host)
		return nil
	}
	t := &transfer.Transfer{Kind: api.Return, Phase: api.Planned, From: v.Place()}
	members := r.groupOf(v.Name).on(v.Place())
	if v.Agent == "" {
		members = []*state.Volume{v}
		r.Proposal.CheckNewVolumes(1)
	}
	for _, member := range members {
		for _, o := range r.retainedCopies(member.Name) {
			sameMoment := o.Transfer == old.Transfer && o.Host == old.Host
			meant := member != v || o.Name == old.Name
			if sameMoment && meant && !slices.Contains(t.Names(), member.Name) {
				t.Items = append(t.Items, restoreItem(member.Name, api.Snapshot{
					Volume: member.Name, Snapshot: volumes.Snapshot{ID: o.Name, Time: o.Written, Bytes: o.Bytes, Data: o.Data},
				}))
			}
		}
	}
	warnOfPartialReturn(t, members)
	if v.Agent != "" {
		t.Warnings = append(t.Warnings, "the old copy lacks all writes since it was replaced; the present data is set aside on "+v.Host)
	}
	return r.groupOf(t.Names()...).complete(t, to)
}

// retainedCopies returns the copies that transfers have set aside for a volume.
func (m *Mover) retainedCopies(name string) []api.OldCopy {
	return slices.DeleteFunc(m.volumes.CopiesOf(name, nil), func(c api.OldCopy) bool {
		return c.Kind != api.Replaced || m.store.Trash[c.Name] != nil
	})
}

// planUndelete plans the return to a deleted volume: the copy that the request names, or else the most recently
// deleted one. It returns nil after a refusal.
func (r requester) planUndelete() *transfer.Transfer {
	all := slices.DeleteFunc(r.store.DeletedAs(r.Volume), func(d *state.Deleted) bool {
		return d.Purging || r.Snapshot != "" && d.Name() != r.Snapshot
	})
	if len(all) == 0 {
		r.Refuse(errs.NotFound, "", "there is no deleted volume %.130q in this team; `mezzo volumes` lists them", r.given())
		return nil
	}
	d := all[len(all)-1]
	name, to := d.Volume.Name, r.store.Cluster.Find(d.Volume.Place())
	t := &transfer.Transfer{Kind: api.Return, Phase: api.Planned, Items: []transfer.Item{restoreItem(name, api.Snapshot{
		Volume: name, Snapshot: volumes.Snapshot{ID: d.Name(), Time: d.Removed, Bytes: d.Bytes, Data: d.Volume.Data},
	})}}
	if earlier := d.Earlier(); earlier != "" && r.Snapshot == "" {
		r.Note("this is the latest deleted volume with that name; `mezzo volumes undelete COPY --replace` gets an earlier one: %s", earlier)
	}
	if to != nil && to.Leaving(r.store.Now) {
		t.Warnings = append(t.Warnings, to.Host+" takes no new tasks, so its services start only after the volume has moved to another agent")
	}
	switch v := r.store.Lookup(name); {
	case to == nil:
		forbid(t, "its data is on %s, which is away", d.Volume.Host)
	case v != nil && v.Name != name:
		forbid(t, "its name now leads to volume %s; remove that first", v.CurrentName())
	case v.HasData() && !r.Replace:
		forbid(t, "there is a new volume with that name on %s; --replace sets that data aside", v.Host)
	case v.HasData():
		t.From = v.Place()
	}
	if sl := volume.SlotWithout(r.store, name); sl != nil && sl.HasReachableTask() {
		forbid(t, "replica %d of %s runs with an empty volume, and may write to it at any moment; run `mezzo stop %[2]s` first",
			sl.Number, sl.Service.Title())
	}
	return r.groupOf(name).complete(t, to)
}

// undeletesOnLeaving reports whether a transfer undeletes a volume on an agent that is drained, or close to its maintenance. No task
// will start there, so the agent needs neither free resources nor images. The volume leaves with the agent's other volumes.
func (m *Mover) undeletesOnLeaving(t *transfer.Transfer) bool {
	n := m.store.Cluster.Find(t.To)
	return t.Kind == api.Return && m.store.Trash[t.Items[0].Snapshot] != nil && n != nil && n.Leaving(m.store.Now)
}

// oldCopyAgent returns the registered agent that stores an old copy, or nil. The agent's ID may have changed,
// so it falls back to the only registered agent on the copy's host.
func (m *Mover) oldCopyAgent(old api.OldCopy) *state.Node {
	if n := m.store.Cluster.Nodes[old.AgentID]; n != nil && n.Registered() {
		return n
	}
	found := slices.DeleteFunc(slices.Clone(m.store.Cluster.Sorted()), func(n *state.Node) bool {
		return !n.Registered() || n.Host != old.Host
	})
	if len(found) != 1 {
		return nil
	}
	return found[0]
}

// planRecover handles `mezzo recover`. It plans a recovery for each group on the machine that the request
// names, and gives up that machine's other tasks. Except in a dry run, the user must confirm that the machine
// is off, because its tasks would otherwise run twice.
func (r requester) planRecover() []*transfer.Transfer {
	named := func(p volumes.Place) bool { return r.Agent != "" && (p.Agent == r.Agent || p.Host == r.Agent) }
	connected := false
	silent := func(p volumes.Place) bool {
		_, presence := r.Locate(p)
		connected = connected || named(p) && presence == transfer.Connected
		return named(p) && presence != transfer.Connected
	}
	plan := r.planEach(func(v *state.Volume) bool { return silent(v.Place()) && !v.IsUnreported() },
		func(g *group, v *state.Volume) *transfer.Transfer { return g.planRecovery(v, r.Empty, r.unanswered...) })
	found := r.releaseUnreported(silent) || len(plan) > 0
	for _, n := range r.store.Cluster.Sorted() {
		if named(n.Place()) && n.State == state.Away && n.Verdict == state.Present {
			r.Refuse(errs.Unavailable, "", "the leading master is new, and still waits for %s; try again", n.Host)
		}
		if silent(n.Place()) {
			found = true
			r.release(n)
		}
	}
	switch {
	case connected && !found:
		r.Refuse(errs.Conflict, "", "%s is connected, so its services are not lost; an operator moves them with `mezzo drain %[1]s`. "+
			"If it has only just stopped, try again in some seconds", r.Agent)
	case !r.Off && !r.DryRun:
		r.Refuse(failure.Unconfirmed.Wrap(errs.Invalid), "", "confirm that %.100s is switched off: two writers can destroy a database", r.Agent)
	}
	return plan
}

// release gives up the tasks on a lost machine that block their replacements (see state.Task.Binding) but have
// no volume on that machine, so that the replacements can start elsewhere. Tasks with volumes are given up when
// their recovery commits.
func (r requester) release(n *state.Node) {
	var tasks []*state.Task
	for t := range n.Tasks {
		tasks = append(tasks, t)
	}
	slices.SortFunc(tasks, state.CompareTasks)
	for _, t := range tasks {
		s := t.Service()
		isThere := func(name string) bool { return r.store.Volumes[name].On(n) && !r.store.Volumes[name].IsUnreported() }
		switch stays := slices.ContainsFunc(t.Volumes(), isThere); {
		case s.OneOff != nil:
		case t.Version.Spec.Global:
			if !stays && t.AtMostOnce() {
				r.Do(func() { lifecycle.WriteOff(t) })
			}
		case stays && !volume.MovesWithData(t) && t.Version.Interruptible:
			r.Note("%s mounts paths of %s, and waits for it; a constraint can send it elsewhere", s.Title(), n.Host)
		case !stays && t.Binding():
			r.Note("%s", describeRelease(t))
			r.Do(func() { lifecycle.WriteOff(t) })
		}
	}
	r.Plan.Notes = slices.Compact(r.Plan.Notes)
}

// describeRelease returns the note that tells the user what happens to a service after release gives up its
// task.
func describeRelease(t *state.Task) string {
	switch s := t.Service(); {
	case neverRestarts(t):
		return describeNoRestart(s)
	case t.MayHaveData() || t.Kept != "":
		return describeEmptyStart(s)
	default:
		return s.Title() + " needs no snapshot, and starts on another agent"
	}
}

func describeEmptyStart(s *state.Service) string {
	return s.Title() + " has reported no data in its anonymous volumes, and starts empty on another agent"
}

// releaseUnreported gives up the unreported volumes on the machines for which lost is true, and reports whether
// there were any. An unreported volume whose group contains a volume to recover stays until that recovery
// commits; see Mover.Commit.
func (r requester) releaseUnreported(lost func(volumes.Place) bool) (found bool) {
	for _, v := range r.store.UnreportedVolumes() {
		if !lost(v.Place()) || len(r.groupOf(v.Name).recoveredWith(v)) > 1 {
			continue
		}
		found = true
		switch users := state.SortedServices(v.Services); {
		case len(v.Tasks)+len(volume.MissingWriters(r.store, v)) > 0: // release adds the note
		case len(users) > 0:
			r.Note("%s", describeEmptyStart(users[0]))
		default:
			r.Note("%s has reported no data in %s, so that volume is forgotten", v.Host, v.Title())
		}
		r.Do(func() { volume.ForgetUnreported(r.store, v) })
	}
	return found
}

// CancelTransfer aborts an open transfer, and returns its final state. id is the ID of the transfer, or the
// name of one of its volumes. A transfer can't be cancelled after its commit, or while it replaces data in
// place on an agent that is not lost. allowed is as for Start.
//
// Errors: errs.NotFound; errs.Conflict; the error of allowed.
func (m *Mover) CancelTransfer(now time.Time, id, user string, allowed func(volume string) error) (api.Transfer, error) {
	m.store.SetNow(now)
	tracker := m.volumes.Transfers
	own, former := m.store.OwnName(id)
	t := tracker.Of(own)
	for _, other := range tracker.All() {
		if other.ID == id {
			t = other
		}
	}
	if t == nil && former != nil {
		return api.Transfer{}, former
	}
	if t == nil {
		return api.Transfer{}, fmt.Errorf("%.130q is no transfer, and no volume that has one; `mezzo volumes transfers` lists them: %w",
			id, errs.NotFound)
	}
	for _, name := range t.Names() {
		if err := allowed(name); err != nil {
			return api.Transfer{}, err
		}
	}
	err := tracker.Cancel(now, t, readable.Cut(user, 100)+" has cancelled it")
	return m.volumes.ShowTransfer(t.Show()), err
}

// FindOldCopy looks up an old copy by the name that users see. The returned copy carries the name that its
// agent uses, which is based on the volume's own name. If on is not empty, only copies on the agent with that
// ID count. agent is the current ID of the agent that stores the copy, or "" if that agent is away.
func (m *Mover) FindOldCopy(name, on string) (old api.OldCopy, agent string, found bool) {
	volume, _, _ := strings.Cut(name, "@")
	for _, o := range slices.Concat(m.volumes.CopiesOf(m.store.Resolve(volume), nil), m.volumes.CopiesOf(volume, nil)) {
		n := m.oldCopyAgent(o)
		isThere := on == o.AgentID || n != nil && n.ID == on
		if m.store.CurrentName(o.Name) == name && (on == "" || isThere) {
			old, found = o, true
		}
	}
	if n := m.oldCopyAgent(old); n != nil && found {
		agent = n.ID
	}
	return old, agent, found
}

// ForgetOldCopy removes the record of an old copy that its agent has deleted.
func (m *Mover) ForgetOldCopy(now time.Time, old api.OldCopy) {
	m.store.SetNow(now)
	volume, _, _ := strings.Cut(old.Name, "@")
	m.RetainCopy(volume, api.OldCopy{AgentID: old.AgentID, Host: old.Host}, old.Name)
}
