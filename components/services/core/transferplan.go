package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/volumes"
	"mezzo/components/services/transfer"
)

// maxTransfers is the number of active transfers at which users can start no more moves and restores.
const maxTransfers = 100

// forbid marks a planned transfer as impossible. The first reason stays.
func forbid(t *transfer.Transfer, format string, args ...any) {
	if t.Phase != api.Impossible {
		t.Phase, t.Message, t.To = api.Impossible, fmt.Sprintf(format, args...), volumes.Place{}
	}
}

// itemOf returns a volume as part of a move, with the size from its last snapshot.
func itemOf(c *Core, v *volume) transfer.Item {
	last, _ := c.keeper.Newest(v.Name)
	return transfer.Item{TransferVolume: api.TransferVolume{Name: v.Name, Bytes: last.Bytes}, Doubtful: isDoubtful(c, v)}
}

// isDoubtful reports whether the agent may never have created a volume, so that a move may find it missing. It is false for
// an agent with a new ID, which may have lost the volume with its disk.
func isDoubtful(c *Core, v *volume) bool {
	n := c.cluster.home(v)
	return !v.Exists && n != nil && n.ID == v.Agent
}

func restoreItem(name string, s api.Snapshot) transfer.Item {
	item := transfer.Item{Store: s.Store, TransferVolume: api.TransferVolume{Name: name, Snapshot: s.ID, Time: s.Time, Bytes: s.Bytes}}
	if s.Volume != name {
		item.Source = s.Volume
	}
	return item
}

// complete checks a planned transfer, and chooses its target unless to is set.
func (g *group) complete(t *transfer.Transfer, to *node) *transfer.Transfer {
	c := g.core
	t.From, _ = c.cluster.locate(t.From)
	g.describe(t)
	if to != nil {
		t.To, t.Fixed = to.place(), true
	}
	if why := g.whyHeld(); why != "" {
		forbid(t, "%s", why)
	}
	if len(t.Items) > maxGroupVolumes {
		forbid(t, "%d volumes must stay together, and the limit is %d", len(t.Items), maxGroupVolumes)
	}
	for _, name := range t.Names() {
		if other := c.cluster.transfers.book.Open(name); other != nil && t.Kind != api.Recover {
			forbid(t, "%s is under way; wait for it, or run `mezzo volumes cancel %s`", other.Title(), name)
		}
	}
	for _, task := range g.tasks {
		if g.mounts(t, task) && task.unknown() {
			forbid(t, "task %s may still run on %s, which does not answer; if that machine is off, run `mezzo recover %[2]s`", task.ID, task.Host)
		}
	}
	if why := g.whyBound(); why != "" && !t.InPlace() && t.From.Agent != "" {
		forbid(t, "%s", why)
	}
	if t.Phase == api.Impossible {
		return t
	}
	targets, why := g.targets(t)
	if why != "" {
		forbid(t, "%s", why)
		return t
	}
	t.To = targets[0].place()
	g.warn(t, targets[0])
	return t
}

// planMove plans the move of the group's volumes that are on the agent of v. to may be nil.
func planMove(g *group, v *volume, to *node) *transfer.Transfer {
	c := g.core
	t := &transfer.Transfer{Kind: api.Move, Phase: api.Planned, From: v.place()}
	for _, member := range g.on(v.place()) {
		t.Items = append(t.Items, itemOf(c, member))
		if len(member.Copies) > 0 {
			forbid(t, "%s", whichCopy(member.Name, member.Copies))
		}
		if !member.Touched {
			forbid(t, "the first task with volume %s is still starting", member.Name)
		}
	}
	if _, presence := c.cluster.locate(t.From); presence != transfer.Connected {
		forbid(t, "%s does not answer; if that machine is off, run `mezzo recover %[1]s`", v.Host)
	}
	return g.complete(t, to)
}

// planRecovery plans the restore of the group's volumes that are on the agent of v. With empty, a volume may lack a snapshot.
func planRecovery(g *group, v *volume, empty bool) *transfer.Transfer {
	c := g.core
	t := &transfer.Transfer{Kind: api.Recover, Phase: api.Planned, From: v.place()}
	var found []api.Snapshot
	var lacking []string
	for _, member := range g.on(v.place()) {
		checkStore(c, t, member.Name)
		if s, ok := c.keeper.Newest(member.Name); ok && !s.Former {
			found = append(found, s)
		} else {
			lacking = append(lacking, member.Name)
		}
	}
	found, together := onePoint(c, found)
	for _, s := range found {
		t.Items = append(t.Items, restoreItem(s.Volume, s))
	}
	for _, name := range lacking {
		t.Items = append(t.Items, transfer.Item{TransferVolume: api.TransferVolume{Name: name}})
	}
	for _, item := range t.Items {
		warnOfOldCopy(c, t, item)
	}
	if !together {
		t.Warnings = append(t.Warnings, "the snapshots of its volumes are from different times")
	}
	none := "there is no snapshot of " + strings.Join(lacking, ", ")
	if slices.ContainsFunc(lacking, func(name string) bool { return len(c.keeper.Snapshots(name)) > 0 }) {
		none = "no snapshot of " + strings.Join(lacking, ", ") + " can be read now"
	}
	switch {
	case t.Phase == api.Impossible:
	case len(found) == 0 && len(g.slots) == 0:
		forbid(t, "%s, and no service needs the data", none)
	case len(lacking) > 0 && !empty:
		forbid(t, "%s; `mezzo recover %s --empty` starts without that data", none, v.Host)
	case len(lacking) > 0:
		t.Warnings = append(t.Warnings, none+"; the services start without that data")
	}
	return g.complete(t, nil)
}

// warnOfOldCopy warns if another machine has an old copy of a volume that is newer than what a recovery gives it.
func warnOfOldCopy(c *Core, t *transfer.Transfer, item transfer.Item) {
	for _, old := range slices.Backward(c.volumes[item.Name].OldCopies) {
		if !old.Unused && old.Host != t.From.Host && old.Written.After(item.Time) {
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s has an old copy with writes up to %s, which no snapshot has; "+
				"after the recovery, `mezzo volumes return %s` gets it", old.Host, old.Written.UTC().Format(time.RFC3339), old.Name))
			return
		}
	}
}

// awayStore returns the newest snapshot of a volume if its store can't be reached, so that a transfer would get older data or none.
// It ignores the snapshots on the volume's own machine if that is lost.
func awayStore(c *Core, volume string, lost bool) (newest api.Snapshot, away bool) {
	for _, s := range c.keeper.Snapshots(volume) {
		if s.State != api.Damaged && s.State != api.Deleting && !s.Former && (!s.SameMachine || !lost) {
			return s, s.Unreachable
		}
	}
	return newest, false
}

// checkStore warns if a transfer can't use the newest snapshot of a volume. It forbids the transfer if a short wait may help.
func checkStore(c *Core, t *transfer.Transfer, volume string) {
	if c.keeper.Scans(volume) {
		forbid(t, "the masters still look for newer snapshots of %s; try again in a moment", volume)
	}
	s, away := awayStore(c, volume, t.Kind == api.Recover)
	_, presence := c.cluster.locate(volumes.Place{Agent: s.Store.Agent, Host: s.Store.Host, Port: s.Store.Port})
	if away && presence == transfer.Silent {
		forbid(t, "the newest snapshot of %s is on %s, which may be back in a moment", volume, s.Where)
	} else if away {
		t.Warnings = append(t.Warnings, fmt.Sprintf("the newest snapshot of %s is on %s, which can't be reached", volume, s.Where))
	}
}

// onePoint takes the newest snapshot of each of some volumes. It returns their snapshots from the point in time of the oldest
// one, if each volume has a snapshot from then. Otherwise it returns newest, and together is false.
// A volume whose snapshots are turned off does not decide the point, because its last snapshot may have any age.
func onePoint(c *Core, newest []api.Snapshot) (_ []api.Snapshot, together bool) {
	isOff := func(s api.Snapshot) bool {
		p, _ := c.keeper.Policy(s.Volume)
		return p != nil && p.Off
	}
	members := slices.DeleteFunc(slices.Clone(newest), isOff)
	if len(members) == 0 {
		return newest, !slices.ContainsFunc(newest, func(s api.Snapshot) bool { return s.Point != newest[0].Point })
	}
	point := c.keeper.AtPoint(slices.MinFunc(members, func(a, b api.Snapshot) int { return a.Time.Compare(b.Time) }).Point)
	all, together := slices.Clone(newest), true
	for i, s := range newest {
		switch j := slices.IndexFunc(point, func(o api.Snapshot) bool { return o.Volume == s.Volume && whyUnusable(o) == "" }); {
		case j >= 0:
			all[i] = point[j]
		case isOff(s):
			together = false
		default:
			return newest, false
		}
	}
	return all, together
}

// whyUnusable returns why a snapshot can't be restored, or "".
func whyUnusable(s api.Snapshot) string {
	switch {
	case s.State == api.Damaged:
		return "is damaged"
	case s.State == api.Deleting:
		return "is being deleted"
	case s.Unreachable:
		return "is on " + s.Where + ", which does not answer"
	}
	return ""
}

// requester checks a request for transfers.
type requester struct {
	*proposal
	api.TransferRequest
}

func (r requester) note(format string, args ...any) {
	r.plan.Notes = append(r.plan.Notes, fmt.Sprintf(format, args...))
}

// StartTransfers starts the transfers of a request, or only plans them if that is a dry run. The results have no team.
// allowed returns an error if the user must not read or write a volume.
//
// Errors: *Refusal; that of allowed.
func StartTransfers(
	c *Core, now time.Time, req api.TransferRequest, user string, allowed func(volume string) error,
) (api.Transfers, error) {
	c.now = now
	book := c.cluster.transfers.book
	var out api.Transfers
	for _, t := range book.All() {
		if req.ID != "" && t.Request == req.ID && t.Kind != api.Recover {
			return api.Transfers{Transfers: []api.Transfer{t.Show()}}, nil
		}
	}
	r := requester{c.propose(""), req}
	plan := r.planAll()
	for _, t := range plan {
		for _, item := range t.Items {
			if err := cmp.Or(allowed(item.Name), allowed(cmp.Or(item.Source, item.Name))); err != nil {
				return out, err
			}
		}
		if t.Phase == api.Impossible && c.cluster.unsure() && now.Sub(c.subscribed) < reconcileTime {
			return out, fmt.Errorf("the leading master still waits for some agents; try again: %w", errs.Unavailable)
		}
		if t.Phase == api.Impossible && req.Kind != api.Recover {
			r.refuse(errs.Conflict, "", "can't %s volume %s: %s", req.Kind, req.Volume, t.Message)
		}
	}
	r.checkConfirmed(plan)
	if _, err := r.result(); err != nil {
		return out, err
	}
	for _, t := range plan {
		if t.Phase == api.Planned && !req.DryRun {
			t.Request, t.User = req.ID, user
			book.Start(now, t)
		}
		out.Transfers = append(out.Transfers, t.Show())
	}
	for i := 0; i < len(r.steps) && !req.DryRun; i++ {
		r.steps[i]()
	}
	out.Notes = r.plan.Notes
	return out, nil
}

// checkConfirmed refuses a request that would give a volume other data than the user has confirmed.
func (r requester) checkConfirmed(plan []*transfer.Transfer) {
	if r.Confirmed == nil {
		return
	}
	confirmed := slices.Sorted(slices.Values(r.Confirmed))
	for _, t := range plan {
		for _, item := range t.Items {
			if _, ok := slices.BinarySearch(confirmed, item.Confirmation(r.core.cfg.Role)); !ok && t.Phase == api.Planned {
				r.refuse(errs.Conflict, "", "volume %s would get other data than the plan has shown; run the command again to see the new plan",
					item.Name)
				return
			}
		}
	}
}

func (r requester) planAll() []*transfer.Transfer {
	c := r.core
	var to *node
	switch {
	case !c.cluster.known:
		r.refuse(errs.Unavailable, "", "the leading master does not know the agents yet; try again")
	case r.Kind == api.Recover:
		return r.planRecover()
	case len(c.cluster.transfers.book.Active()) >= maxTransfers:
		r.refuse(errs.Exhausted, "", "the team has %d transfers under way; wait for some of them", maxTransfers)
	case r.Agent != "":
		to = r.target()
	}
	v := c.volumes[r.Volume]
	var t *transfer.Transfer
	switch {
	case r.refusal.Class != nil:
	case r.Kind == api.Restore:
		t = r.planRestore(to)
	case r.Kind != api.Move && r.Kind != api.Return:
		r.refuse(errs.Invalid, "", "the kind %.40q is unknown", r.Kind)
	case v == nil || v.standIn():
		r.refuse(errs.NotFound, "", "there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another", r.Volume)
	case v.Agent == "":
		r.refuse(errs.Conflict, "", "volume %s is on no agent yet", v.Name)
	case r.Kind == api.Return:
		t = r.planReturn(v, to)
	case to != nil && v.on(to):
		r.refuse(errs.Conflict, "", "volume %s is on %s already", v.Name, to.Host)
	default:
		t = planMove(groupOf(c, v.Name), v, to)
	}
	if t == nil {
		return nil
	}
	return []*transfer.Transfer{t}
}

// target returns the registered agent that the request names, or nil.
func (r requester) target() *node {
	found := slices.DeleteFunc(slices.Clone(r.core.cluster.sorted()), func(n *node) bool {
		return !n.registered() || n.ID != r.Agent && n.Host != r.Agent
	})
	switch len(found) {
	case 0:
		r.refuse(errs.NotFound, "", "agent %.100q is not registered; `mezzo agents` lists them", r.Agent)
	case 1:
		return found[0]
	default:
		r.refuse(errs.Invalid, "", "%d agents are on %s; give the ID of one", len(found), r.Agent)
	}
	return nil
}

func (r requester) planRestore(to *node) *transfer.Transfer {
	c := r.core
	s, ok := c.keeper.Newest(r.Volume)
	if r.Snapshot != "" {
		var err error
		if s, err = c.keeper.Find(r.Volume, r.Snapshot); err != nil {
			r.refuse(errs.NotFound, "", "%s", errs.Text(err))
			return nil
		}
	} else if !ok {
		r.refuse(errs.NotFound, "", "volume %.130q has no snapshot that can be restored; `mezzo volumes snapshots` lists them", r.Volume)
		return nil
	}
	t := &transfer.Transfer{Kind: api.Restore, Phase: api.Planned, Items: []transfer.Item{restoreItem(cmp.Or(r.As, r.Volume), s)}}
	if why := whyUnusable(s); why != "" {
		forbid(t, "snapshot %s %s", s.ID, why)
	}
	if r.Snapshot == "" {
		checkStore(c, t, r.Volume)
		isFormer := func(o api.Snapshot) bool { return o.Former && whyUnusable(o) == "" }
		if all := c.keeper.Snapshots(r.Volume); !s.Former && slices.ContainsFunc(all, isFormer) {
			t.Warnings = append(t.Warnings, fmt.Sprintf("the snapshot is of the present volume; `--snapshot %.12s` gets the last one of an "+
				"earlier volume with that name", all[slices.IndexFunc(all, isFormer)].ID))
		}
	}
	for _, other := range c.keeper.AtPoint(s.Point) {
		switch why := whyUnusable(other); {
		case other.Volume == s.Volume:
		case r.Alone || r.As != "":
			r.note("snapshot %s of volume %s is from the same moment, and is not restored", other.ID, other.Volume)
		case why != "":
			forbid(t, "the snapshot of volume %s from the same moment %s; --alone leaves it out", other.Volume, why)
		default:
			t.Items = append(t.Items, restoreItem(other.Volume, other))
		}
	}
	if s.Former && c.volumes[s.Volume] != nil {
		t.Warnings = append(t.Warnings, "the snapshot is of an earlier volume with that name")
	}
	added := 0
	for _, name := range t.Names() {
		if sl := slotWithout(c, name); sl != nil && slices.ContainsFunc(sl.Tasks, func(task *task) bool { return !task.lost() }) {
			forbid(t, "replica %d of %s runs with an empty volume %s, and may write to it at any moment; run `mezzo stop %[2]s` first",
				sl.Number, sl.service.title(), name)
		}
		switch v := c.volumes[name]; {
		case v == nil:
			added++
		case v.Agent == "":
		case !r.Replace:
			forbid(t, "volume %s exists on %s; --replace sets that data aside, and --as NAME restores a copy", name, v.Host)
		case t.From.Agent != "" && !c.cluster.same(t.From, v.place()):
			forbid(t, "volume %s is on %s now, apart from the others; --alone restores one volume", name, v.Host)
		default:
			t.From = v.place()
		}
	}
	checkNewVolumes(r.proposal, added)
	if home := c.cluster.find(t.From); to == nil && home != nil && home.verdict == present {
		to = home
	}
	return groupOf(c, t.Names()...).complete(t, to)
}

func (r requester) planReturn(v *volume, to *node) *transfer.Transfer {
	c := r.core
	var old *api.OldCopy
	for i, o := range v.OldCopies {
		if (to == nil || o.Host == to.Host) && (o.Name == r.Snapshot || r.Snapshot == "" && !o.Unused) {
			old = &v.OldCopies[i]
		}
	}
	if old == nil {
		r.refuse(errs.NotFound, "", "volume %s has no such old copy; `mezzo volumes transfers` lists those that are set aside", v.Name)
		return nil
	}
	if to = oldCopyAgent(c, *old); to == nil {
		r.refuse(errs.Conflict, "", "the copy %s is on %s, which is away", old.Name, old.Host)
		return nil
	}
	t := &transfer.Transfer{Kind: api.Return, Phase: api.Planned, From: v.place()}
	members := groupOf(c, v.Name).on(v.place())
	for _, member := range members {
		for _, o := range member.OldCopies {
			if o.Transfer == old.Transfer && o.Host == old.Host && (member != v || o.Name == old.Name) && !slices.Contains(t.Names(), member.Name) {
				t.Items = append(t.Items, restoreItem(member.Name, api.Snapshot{
					Volume: member.Name, Snapshot: volumes.Snapshot{ID: o.Name, Time: o.Written, Bytes: o.Bytes},
				}))
			}
		}
	}
	warnOfPartialReturn(t, members)
	t.Warnings = append(t.Warnings, "the old copy lacks all writes since it was replaced; the present data is set aside on "+v.Host)
	return groupOf(c, t.Names()...).complete(t, to)
}

// oldCopyAgent returns the registered agent that has an old copy, or nil. Its ID may have changed.
func oldCopyAgent(c *Core, old api.OldCopy) *node {
	if n := c.cluster.nodes[old.AgentID]; n != nil && n.registered() {
		return n
	}
	found := slices.DeleteFunc(slices.Clone(c.cluster.sorted()), func(n *node) bool { return !n.registered() || n.Host != old.Host })
	if len(found) != 1 {
		return nil
	}
	return found[0]
}

func (r requester) planRecover() []*transfer.Transfer {
	c := r.core
	named := func(p volumes.Place) bool { return r.Agent != "" && (p.Agent == r.Agent || p.Host == r.Agent) }
	connected := false
	silent := func(p volumes.Place) bool {
		_, presence := c.cluster.locate(p)
		connected = connected || named(p) && presence == transfer.Connected
		return named(p) && presence != transfer.Connected
	}
	plan := planEach(c, func(v *volume) bool { return silent(v.place()) },
		func(g *group, v *volume) *transfer.Transfer { return planRecovery(g, v, r.Empty) })
	found := len(plan) > 0
	for _, n := range c.cluster.sorted() {
		if named(n.place()) && n.state == away && n.verdict == present {
			r.refuse(errs.Unavailable, "", "the leading master is new, and still waits for %s; try again", n.Host)
		}
		if silent(n.place()) {
			found = true
			r.release(n)
		}
	}
	switch {
	case connected && !found:
		r.refuse(errs.Conflict, "", "%s is connected, so its services are not lost; `mezzo drain %[1]s` moves them. "+
			"If it has only just stopped, try again in some seconds. "+
			"If the machine has a new disk, use `mezzo volumes restore VOLUME --replace`", r.Agent)
	case !r.Off && !r.DryRun:
		r.refuse(errs.Invalid, "", "confirm that %.100s is switched off: two writers can destroy a database", r.Agent)
	}
	return plan
}

// release gives up the at-most-once tasks of a lost machine that have no volume there, so that they start elsewhere.
func (r requester) release(n *node) {
	var tasks []*task
	for t := range n.tasks {
		tasks = append(tasks, t)
	}
	slices.SortFunc(tasks, func(a, b *task) int { return strings.Compare(a.ID, b.ID) })
	for _, t := range tasks {
		s := t.slot.service
		switch stays := slices.ContainsFunc(t.volumes(), func(name string) bool { return r.core.volumes[name].on(n) }); {
		case s.OneOff != nil || t.version.spec.Global:
		case stays && !followsVolumes(t) && interruptible(t):
			r.note("%s mounts paths of %s, and waits for it; a constraint can send it elsewhere", s.title(), n.Host)
		case !stays && t.binding():
			r.note("%s needs no snapshot, and starts on another agent", s.title())
			r.steps = append(r.steps, func() { writeOff(t) })
		}
	}
	r.plan.Notes = slices.Compact(r.plan.Notes)
}

// CancelTransfer ends the open transfer with an ID, or that of a volume. allowed is as for StartTransfers.
//
// Errors: errs.NotFound; errs.Conflict; that of allowed.
func CancelTransfer(c *Core, now time.Time, id, user string, allowed func(volume string) error) (api.Transfer, error) {
	c.now = now
	book := c.cluster.transfers.book
	t := book.Of(id)
	for _, other := range book.All() {
		if other.ID == id {
			t = other
		}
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
	err := book.Cancel(now, t, readable.Cut(user, 100)+" has cancelled it")
	return t.Show(), err
}

// isTransferred refuses a command for a volume that has an open transfer.
func isTransferred(p *proposal, volume string) bool {
	t := p.core.cluster.transfers.book.Open(volume)
	if t != nil {
		p.refuse(errs.Conflict, "", "%s is under way; wait for it, or run `mezzo volumes cancel %s`", t.Title(), volume)
	}
	return t != nil
}

// proposePin sets whether a volume stays on its agent in a drain.
func proposePin(p *proposal, name string, pinned bool) {
	c := p.core
	v := c.volumes[name]
	if v == nil || v.standIn() {
		p.refuse(errs.NotFound, "", "there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another", name)
		return
	}
	p.steps = append(p.steps, func() {
		v.Pinned = pinned
		c.saveVolume(v)
		if t := c.cluster.transfers.book.Open(name); pinned && t != nil && t.Kind == api.Move && t.User == "" {
			_ = c.cluster.transfers.book.Cancel(c.now, t, "volume "+name+" is pinned") // A move can always be cancelled.
		}
		reviewSoon(c)
	})
}

// FindOldCopy returns the old copy with a name. Unless on is empty, the agent with that ID must have it. agent is the ID of the
// agent that has it now, or "" if that is away.
func FindOldCopy(c *Core, name, on string) (old api.OldCopy, agent string, found bool) {
	volume, _, _ := strings.Cut(name, "@")
	if v := c.volumes[volume]; v != nil {
		for _, o := range v.OldCopies {
			if n := oldCopyAgent(c, o); o.Name == name && (on == "" || on == o.AgentID || n != nil && n.ID == on) {
				old, found = o, true
			}
		}
	}
	if n := oldCopyAgent(c, old); n != nil && found {
		agent = n.ID
	}
	return old, agent, found
}

// ForgetOldCopy removes the record of an old copy that its agent has deleted.
func ForgetOldCopy(c *Core, now time.Time, old api.OldCopy) {
	c.now = now
	volume, _, _ := strings.Cut(old.Name, "@")
	mover{c}.SetAside(volume, api.OldCopy{Host: old.Host}, old.Name)
}
