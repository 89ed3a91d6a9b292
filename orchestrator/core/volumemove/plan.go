package volumemove

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/transfer"
	"mezzo/orchestrator/core/volume"
)

// forbid marks a planned transfer as impossible, with the reason for users. If the transfer is already
// impossible, it keeps the first reason, so callers check the most important obstacle first.
func forbid(t *transfer.Transfer, format string, args ...any) {
	if t.Phase != api.Impossible {
		t.Phase, t.Message, t.To = api.Impossible, fmt.Sprintf(format, args...), volumes.Place{}
	}
}

// itemOf returns the item that moves the volume v. Its size is an estimate, taken from the latest snapshot.
func (m *Mover) itemOf(v *state.Volume) transfer.Item {
	last, _ := m.volumes.Snapshots.Newest(v.Name)
	return transfer.Item{
		TransferVolume: api.TransferVolume{Name: v.Name, Bytes: last.Bytes},
		ID:             v.Data.ID, Alias: v.LatestAlias(), Doubtful: m.isDoubtful(v),
	}
}

// isDoubtful reports whether the volume's agent may never have created it, so that a move may find it missing
// without having lost data. It is false if the agent has a new ID and is not known to have the same disk: a
// missing volume could then have been lost with the old disk.
func (m *Mover) isDoubtful(v *state.Volume) bool {
	n := m.store.Cluster.Home(v)
	return !v.Exists && n != nil && (n.ID == v.Agent || v.Disk != "" && v.Disk == n.Disk)
}

// restoreItem returns the item that restores the snapshot s into the volume name. If the snapshot is of another
// volume, the copy counts as different data, and gets a new data ID when it is installed.
func restoreItem(name string, s api.Snapshot) transfer.Item {
	item := transfer.Item{Store: s.Store, TransferVolume: api.TransferVolume{Name: name, Snapshot: s.ID, Time: s.AsOf(), Bytes: s.Bytes}}
	if s.Volume != name {
		item.Source = s.Volume
	} else {
		item.ID = s.Data.ID
	}
	return item
}

// complete finishes the plan t with the checks that all kinds of transfers share, and returns t. If to is not
// nil, it becomes the fixed target. Otherwise complete normally picks the best agent, which is only a forecast
// until the phase Placing is over. If the transfer can't be done, its phase is Impossible, and its Message says
// why.
func (g *group) complete(t *transfer.Transfer, to *state.Node) *transfer.Transfer {
	t.From, _ = g.Locate(t.From)
	g.describe(t)
	if t.Kind != api.Move && !g.assumedOff {
		g.planMarks(t)
	}
	for i, item := range t.Items {
		if v := g.store.Volumes[item.Name]; v != nil {
			t.Items[i].Alias = v.LatestAlias()
		}
		if current := g.store.CurrentName(item.Name); current != item.Name {
			t.Items[i].CurrentName = current
		}
	}
	if to == nil && t.Phase != api.Impossible {
		to = g.newDisk(t)
	}
	if to != nil {
		t.To, t.Fixed = to.Place(), true
	}
	if why := g.whyHeld(); why != "" {
		forbid(t, "%s", why)
	}
	if len(t.Items) > maxGroupVolumes {
		forbid(t, "%d volumes must stay together, and the limit is %d", len(t.Items), maxGroupVolumes)
	}
	for _, name := range t.Names() {
		if other := g.volumes.Transfers.Open(name); other != nil && t.Kind != api.Recover {
			forbid(t, "%s is in progress; wait for it, or run `mezzo volumes cancel %s`", other.Title(), g.store.CurrentName(name))
		}
	}
	for _, task := range g.tasks {
		if g.mounts(t, task) && task.Unknown() {
			forbid(t, "task %s may still run on %s, which does not answer; %s", task.ID, task.Host, volume.RecoveryStep(task))
		}
	}
	if why := g.whyBound(t, to); why != "" && !t.InPlace() && t.From.Agent != "" {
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
	t.To = targets[0].Place()
	if !g.assumedOff {
		g.warn(t, targets[0])
	}
	return t
}

// planMove plans the move of the group's volumes that are on v's agent. to is the target, or nil to let the
// scheduler choose.
func (g *group) planMove(v *state.Volume, to *state.Node) *transfer.Transfer {
	t := &transfer.Transfer{Kind: api.Move, Phase: api.Planned, From: v.Place()}
	for _, member := range g.on(v.Place()) {
		t.Items = append(t.Items, g.itemOf(member))
		if len(member.Copies) > 0 {
			forbid(t, "%s", volume.WhichCopy(member.CurrentName(), member.Copies))
		}
		if member.IsUnreported() {
			forbid(t, "%s", volume.WhyUnreported(g.store, member))
		}
		if !member.Touched {
			forbid(t, "the first task with volume %s is still starting", member.CurrentName())
		}
	}
	if _, presence := g.Locate(t.From); presence != transfer.Connected {
		forbid(t, "%s does not answer; %s", v.Host,
			g.store.Cluster.NextStep(v, g.store.RecoveryStep(
				"if that machine is off, ask an admin or operator to run `mezzo recover "+v.Host+"`", v)))
	}
	return g.complete(t, to)
}

// planRecovery plans the recovery of the group's volumes that are on v's lost agent. Each volume gets its
// latest snapshot, or an older one if that makes all snapshots come from one instant (see onePoint). The
// fallback of snapshots.Controller.Newest to a former volume does not count. A volume without a snapshot makes
// the plan impossible, unless empty is set; it then starts empty. unanswered is as for Mover.Start.
func (g *group) planRecovery(v *state.Volume, empty bool, unanswered ...string) *transfer.Transfer {
	t := &transfer.Transfer{Kind: api.Recover, Phase: api.Planned, From: v.Place()}
	var found []api.Snapshot
	var lacking []string
	for _, member := range g.recoveredWith(v) {
		if !g.assumedOff {
			g.checkStore(t, member.Name)
		}
		if s, ok := g.newest(member.Name); ok && !s.Former {
			found = append(found, s)
		} else {
			lacking = append(lacking, member.Name)
		}
	}
	together := true
	if !g.assumedOff { // A dry run skips onePoint, which reads all catalogs and never prevents a recovery.
		found, together = g.onePoint(found)
	}
	for _, s := range found {
		t.Items = append(t.Items, restoreItem(s.Volume, s))
	}
	for _, name := range lacking {
		t.Items = append(t.Items, transfer.Item{TransferVolume: api.TransferVolume{Name: name}})
	}
	for _, item := range t.Items {
		g.warnOfOldCopy(t, item)
	}
	for _, task := range g.tasks {
		if s := task.Service(); !g.assumedOff && neverRestarts(task) {
			t.Warnings = append(t.Warnings, describeNoRestart(s))
		}
	}
	if !together {
		t.Warnings = append(t.Warnings, "the snapshots of its volumes are from different times")
	}
	other := g.anyUsable(lacking)
	shown := g.store.CurrentNames(lacking)
	none := "there is no snapshot of " + strings.Join(shown, ", ")
	if slices.ContainsFunc(lacking, func(name string) bool { return len(g.volumes.Snapshots.Snapshots(name)) > 0 }) {
		none = "no snapshot of " + strings.Join(shown, ", ") + " can be read now"
	}
	doubt := ""
	if !g.assumedOff {
		doubt = g.doubtOf(lacking, unanswered)
		if why := g.doubtOf(t.Names()[:len(found)], nil); why != "" {
			t.Warnings = append(t.Warnings, why)
		}
	}
	none = cmp.Or(doubt, none)
	switch {
	case t.Phase == api.Impossible:
	case len(lacking) > 0 && g.assumedOff:
		forbid(t, "it also needs volume %s, which has no snapshot on another machine; run `mezzo volumes protect %[1]s`", shown[0])
	case len(found) == 0 && len(g.slots) == 0 && !g.neededByRun(lacking):
		forbid(t, "%s, and no service needs the data", none)
	case len(lacking) > 0 && !empty && other.ID != "":
		forbid(t, "the data of %s is not known to descend from any snapshot that can be read; "+
			"`mezzo volumes restore %[1]s --snapshot %.12[2]s --replace` takes the latest other one",
			g.store.CurrentName(other.Volume), other.ID)
	case doubt != "" && !empty:
		forbid(t, "%s; an admin or operator can run `mezzo recover %s` when that store can be read", doubt, v.Host)
	case len(lacking) > 0 && !empty && g.volumes.Snapshots.Searching():
		forbid(t, "%s, as far as the restored masters know; start each machine that has joined since their backup. "+
			"If all are up, an admin or operator can start without that data, with `mezzo recover %s --empty`", none, v.Host)
	case len(lacking) > 0 && !empty:
		forbid(t, "%s; an admin or operator can start without that data, with `mezzo recover %s --empty`", none, v.Host)
	case len(lacking) > 0:
		t.Warnings = append(t.Warnings, none+"; the services start without that data")
	}
	return g.complete(t, nil)
}

// neededByRun reports whether an active run of a job mounts one of the named volumes. The job's current version may not.
func (m *Mover) neededByRun(names []string) (needed bool) {
	isNamed := func(name string) bool { return slices.Contains(names, name) }
	m.store.EachService(func(s *state.Service) {
		for _, r := range s.ActiveRuns() {
			needed = needed || slices.ContainsFunc(s.VolumesWith(s.Version(r.Version)), isNamed)
		}
	})
	return needed
}

// neverRestarts reports whether a task belongs to a service with `restart: "no"` that should still run.
func neverRestarts(t *state.Task) bool {
	return !t.Version.Interruptible && t.Version.Spec.Job == nil && !t.Stopping
}

func describeNoRestart(s *state.Service) string {
	return fmt.Sprintf("%s has `restart: \"no\"`, and may have run halfway; `mezzo start %[1]s` runs it again", s.Title())
}

// doubtOf returns why one of the named volumes may have a snapshot that the masters don't know, or "".
// unanswered is as for Mover.Start.
func (m *Mover) doubtOf(names, unanswered []string) string {
	for _, name := range names {
		if why := cmp.Or(m.volumes.Snapshots.WhyUnlisted(name), cmp.Or(unanswered...), m.whyUnasked(name)); why != "" {
			return fmt.Sprintf("%.130s may have a snapshot that the masters don't know (%s)", m.store.CurrentName(name), why)
		}
	}
	return ""
}

// whyUnasked returns a phrase that names a machine which the masters, since their restore from a backup, could
// not ask for a volume's snapshots. It returns "" if there is no such machine.
func (m *Mover) whyUnasked(name string) string {
	v, k := m.store.Volumes[name], &m.store.Cluster
	if v == nil || !m.volumes.Snapshots.Searching() {
		return ""
	}
	for _, n := range k.Sorted() {
		answers := func(other *state.Node) bool {
			return other.Host == n.Host && other.Registered() && other.Verdict == state.Present
		}
		if !answers(n) && n.Host != v.Host && !m.volumes.Snapshots.Asked(name, n.Host) && !slices.ContainsFunc(k.Sorted(), answers) {
			return n.Host + " has not answered since the restore of the masters"
		}
	}
	return ""
}

// anyUnreachable returns the latest snapshot of a volume that a restore could get if its store answered.
func (m *Mover) anyUnreachable(name string) (api.Snapshot, bool) {
	for _, s := range m.volumes.Snapshots.Snapshots(name) {
		if s.Unreachable && !s.Discarded && s.State != api.Damaged && s.State != api.Deleting {
			return s, true
		}
	}
	return api.Snapshot{}, false
}

// anyUsable returns a restorable snapshot of one of the named volumes, even a former or a discarded one. If
// there is none, the result's ID is empty.
func (m *Mover) anyUsable(names []string) api.Snapshot {
	for _, name := range names {
		for _, s := range m.volumes.Snapshots.Snapshots(name) {
			if whyUnusable(s) == "" {
				return s
			}
		}
	}
	return api.Snapshot{}
}

// warnOfOldCopy warns if another machine keeps an old copy of a volume that is newer than the snapshot which
// the recovery uses.
func (m *Mover) warnOfOldCopy(t *transfer.Transfer, item transfer.Item) {
	for _, old := range slices.Backward(m.store.Volumes[item.Name].OldCopies) {
		if !old.Unused && old.Host != t.From.Host && old.Written.After(item.Time) {
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s has an old copy with writes up to %s, which no snapshot has; "+
				"after the recovery, an admin can get it with `mezzo volumes return %s --team %s`",
				old.Host, old.Written.UTC().Format(time.RFC3339), m.store.CurrentName(old.Name), m.store.Config.Role))
			return
		}
	}
}

// awayStore returns the snapshot that would be a volume's latest if all stores answered. away is set if its
// store can't be reached, so that a transfer would get older data or none. If lost is set, the volume's own
// machine is lost, and awayStore ignores the snapshots on it.
func (m *Mover) awayStore(volume string, lost bool) (newest api.Snapshot, away bool) {
	for _, s := range m.volumes.Snapshots.Snapshots(volume) {
		usable := s.State != api.Damaged && s.State != api.Deleting && !s.Former && !s.Discarded
		if usable && (!s.SameMachine || !lost) {
			return s, s.Unreachable
		}
	}
	return newest, false
}

// checkStore checks that a transfer gets the best snapshot of a volume. It forbids the transfer if a short wait
// may yield a newer snapshot: a scan is running, or the store of the newest snapshot has only just fallen
// silent. It warns if that store is lost, or if the snapshot may be of another volume.
func (m *Mover) checkStore(t *transfer.Transfer, volume string) {
	shown := m.store.CurrentName(volume)
	if m.volumes.Snapshots.Scans(volume) {
		forbid(t, "the masters still look for newer snapshots of %s; try again in a moment", shown)
	}
	if s, _ := m.volumes.Snapshots.Newest(volume); s.Unproven {
		t.Warnings = append(t.Warnings, fmt.Sprintf(
			"snapshot %.12s of %s has no data ID, so it may be of an earlier volume with that name", s.ID, shown))
	}
	s, away := m.awayStore(volume, t.Kind == api.Recover)
	_, presence := m.Locate(s.Store.Place())
	if away && presence == transfer.Silent {
		forbid(t, "the newest snapshot of %s is on %s, which may be back in a moment", shown, s.Where)
	} else if away {
		t.Warnings = append(t.Warnings, fmt.Sprintf("the newest snapshot of %s is on %s, which can't be reached", shown, s.Where))
	}
}

// onePoint chooses snapshots from one instant for the volumes of a group, so that their data is consistent.
// newest contains the latest snapshot of each volume. onePoint takes the instant of the oldest of these, and
// returns each volume's snapshot from that instant. If a volume lacks a usable one, it returns newest
// unchanged, and together is false.
//
// A volume whose snapshots are turned off does not determine the instant, because its last snapshot may be
// arbitrarily old. If that volume lacks a snapshot from the instant, it alone keeps its latest one, and
// together is false.
func (m *Mover) onePoint(newest []api.Snapshot) (_ []api.Snapshot, together bool) {
	isOff := func(s api.Snapshot) bool {
		p, _ := m.volumes.Snapshots.Policy(s.Volume)
		return p != nil && p.Off
	}
	members := slices.DeleteFunc(slices.Clone(newest), isOff)
	if len(members) == 0 {
		return newest, !slices.ContainsFunc(newest, func(s api.Snapshot) bool { return s.Point != newest[0].Point })
	}
	point := m.volumes.Snapshots.AtPoint(slices.MinFunc(members, func(a, b api.Snapshot) int { return a.Time.Compare(b.Time) }).Point)
	all, together := slices.Clone(newest), true
	for i, s := range newest {
		fits := func(o api.Snapshot) bool {
			return o.Volume == s.Volume && whyUnusable(o) == "" && whyNotImplied(o, s) == ""
		}
		switch j := slices.IndexFunc(point, fits); {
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

// whyNotImplied returns why s must not be restored merely because a volume's latest snapshot was chosen, or "" if it may be.
// A user can still ask for s with --snapshot.
func whyNotImplied(s, latest api.Snapshot) string {
	switch {
	case s.Discarded:
		return "was discarded by a restore"
	case s.Former && !latest.Former:
		return "is of an earlier volume with that name"
	}
	return ""
}
