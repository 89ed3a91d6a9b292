package snapshots

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
)

// This file has the rules for default snapshots, which a volume gets if nobody has given it a policy. Nobody has
// asked for them, so they must never get in anybody's way. deletion.go ends them with their volume.

const (
	// firstDelay is how long a volume has data before its first default snapshot. A database has then been
	// initialized, and the volumes of short tests are gone again.
	firstDelay = 30 * time.Second
	// firstSpacing separates the first default snapshots of a team's volumes, which all begin together after an upgrade.
	firstSpacing = 5 * time.Second
	// maxDefaultTakes limits the running default snapshots of one team. An agent runs only one of them. They
	// don't count against maxSteps, so they take no turn from a step that somebody is waiting for.
	maxDefaultTakes = 8
	// scarceKeep replaces the default retention while the team is near a limit; see scarce.
	scarceKeep = "2"

	// checkDefault replaces checkNewest for default snapshots, because a verification reads the whole volume.
	checkDefault = 7 * 24 * time.Hour

	toldPrefix = Prefix + "told/"
)

// defaultPolicy applies to each volume that has no other policy. It must not be modified.
var defaultPolicy = &spec.SnapshotPolicy{Every: spec.DefaultEvery, Keep: spec.DefaultKeep, MaxPause: spec.DefaultMaxPause}

// EnableDefault starts the default snapshots. Call it once all masters and agents run a release that knows them: an
// earlier agent would take them without any of their limits. The setting is not stored.
func (c *Controller) EnableDefault() {
	c.defaultEnabled = true
	c.hurry()
}

// DefaultEnabled reports whether EnableDefault was called.
func (c *Controller) DefaultEnabled() bool { return c.defaultEnabled }

// lastResort returns the policy of a volume that has none, and inherits none. It returns nil before EnableDefault.
func (c *Controller) lastResort() (*spec.SnapshotPolicy, api.PolicySource) {
	switch {
	case isOff(c.fallback):
		return c.fallback, api.FromTeam
	case c.defaultEnabled:
		return defaultPolicy, api.FromDefault
	}
	return nil, ""
}

// byDefault reports whether the volume gets default snapshots. All volumes of its group then do. v may be nil.
func (v *volume) byDefault() bool { return v != nil && v.source == api.FromDefault }

// scarce reports whether the team's catalogs have grown so much that default snapshots must leave the rest to others. Otherwise
// they could keep a user from taking a snapshot, or from deploying, for which the team needs memory on the masters.
func (c *Controller) scarce() bool {
	const entryBytes, parts = 2000, 8 // An entry and its record take at most so much, and all entries get one part of the memory.
	memory := c.view().memoryBytes
	lacksMemory := memory > 0 && int64(c.entries)*entryBytes >= memory/parts
	return lacksMemory || c.entries >= maxTeamSnapshots/2 || len(c.catalogs) >= maxCatalogs*9/10
}

// isDefault reports whether a step takes a default snapshot.
func (st *step) isDefault() bool { return st.Step.Take != nil && st.Step.Take.Default }

// nextFirst returns the time for the first default snapshot of one more volume. If more volumes are waiting than
// fit into one interval, the rest spreads over that interval by the hash of their names.
func (s *syncPass) nextFirst(name string) time.Time {
	if s.lastFirst.IsZero() {
		for _, cat := range s.controller.catalogs {
			s.lastFirst = latest(s.lastFirst, cat.First)
		}
	}
	earliest, every := s.now.Add(firstDelay), defaultPolicy.Every.D()
	next := latest(earliest, s.lastFirst.Add(firstSpacing))
	if next.Sub(earliest) >= every {
		return earliest.Add(time.Duration(hash(name) % uint64(every)).Truncate(time.Second))
	}
	s.lastFirst = next
	return next
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// hasRoomForDefault reports whether the limits allow another default snapshot on an agent.
func (s *syncPass) hasRoomForDefault(a *Agent) bool {
	return s.defaults[""] < maxDefaultTakes && s.defaults[a.Agent] == 0
}

// hasOtherMachine reports whether a bucket or another machine could store the snapshots of a volume.
func (cat *catalog) hasOtherMachine(v *volume) bool {
	elsewhere := func(a Agent) bool { return cat.rank(&a, v) < own }
	return cat.controller.bucket != "" || slices.ContainsFunc(cat.controller.view().agents, elsewhere)
}

// lackOf returns the state of a volume whose default snapshots fail until an admin provides something, or "".
func lackOf(failure volumes.Failure) api.ProtectionState {
	switch failure {
	case volumes.Full, volumes.NoStaging:
		return api.NoSpace
	case volumes.NoFreezer:
		return api.NoFreezer
	default:
		return ""
	}
}

const noMachineText = "no other machine can store its snapshots; an admin can start or add one, or run `mezzo admin repository set`"

// obstacle returns what keeps the default from protecting a volume, and the fix. It returns "" if nothing does.
func (cat *catalog) obstacle(v *volume) (api.ProtectionState, string) {
	if !cat.hasOtherMachine(v) {
		return api.NoMachine, noMachineText
	}
	if cat.Trouble.Failure == volumes.LongPause { // The next attempt will hardly do better, so nobody should wait for it.
		return api.Overdue, cat.Trouble.Error
	}
	return lackOf(cat.Trouble.Failure), cat.Trouble.Error
}

// failDefault is failTake for a default snapshot. It reports each kind of failure once, and none that the volume's
// state shows. An attempt that may have paused the service or uploaded much is repeated only after a whole interval.
func (cat *catalog) failDefault(failure volumes.Failure, text string) {
	lacks := lackOf(failure) != ""
	if !lacks && failure != cat.Trouble.Failure {
		cat.report(api.SeverityWarning, "the snapshot of %s has failed: %s", cat.currentName(), text)
	}
	cat.Trouble.add(cat.now(), failure, text, lastRetry)
	if lacks || failure == volumes.LongPause {
		cat.Trouble.Retry = cat.now().Add(defaultPolicy.Every.D())
	}
}

// unchangedFrom returns volumes.Take.Unless for a default snapshot of a group: the group's last snapshots, if they
// would do for volumes that nothing has changed since. Otherwise it returns nil.
func (c *Controller) unchangedFrom(group []*volume) (ids []string) {
	point := ""
	for _, v := range group {
		cat := c.catalogs[v.Name]
		e := cat.first(func(e *entry) bool { return wanted(e) && cat.ancestor(e) })
		if e == nil || cat.Soon || cat.misleads(v) {
			return nil
		}
		point = cmp.Or(point, e.Point)
		r := cat.repository(e.Store) // A Take that finds no change does not open it, and so would hide its failures.
		sound := e.State == api.Good && r.Damages == 0 && r.Trouble.Count == 0
		if !sound || e.Store != cat.Current || e.Point != point {
			return nil
		}
		ids = append(ids, e.ID)
	}
	return ids
}

// confirm records that a Take has found the volume unchanged since the snapshot with the given ID.
func (cat *catalog) confirm(id string, st *step) {
	if e := cat.entry(id); e != nil {
		e.Confirmed = st.Started
		cat.saveEntry(e)
	}
	cat.Trouble = trouble{}
}

// Untold returns the sorted names of the volumes of a submitted project that get default snapshots, unless a plan
// has already told the project's users about those snapshots; see MarkTold. A per-replica volume that does not exist
// yet has spec.SlotPlaceholder in its name. elsewhere is false if the cluster has no bucket, and only one machine.
func (c *Controller) Untold(p *spec.Project) (names []string, elsewhere bool) {
	if c.told[p.Name] || !c.defaultEnabled || c.fallback != nil {
		return nil, false
	}
	mayHaveVolumes := func(s spec.Service) bool { return len(s.Task.Mounts) > 0 }
	if !c.cluster.HasVolumes() && !slices.ContainsFunc(p.Services, mayHaveVolumes) { // Reading the Facts visits all agents.
		return nil, false
	}
	rules, titles := rulesOf(p)
	s := c.view()
	isUnset := func(key string) bool {
		cat := c.catalogs[key]
		return rules[key] == nil && (cat == nil || cat.Policy == nil) && !c.isForeign(c.rules.byKey[key], p)
	}
	for i := range p.Services {
		service := &p.Services[i]
		keys := service.Task.Volumes()
		if key := anonymousMark + spec.AnonymousStem(p.Name, service.Name); s.hasAnonymous(p.Name, service) {
			keys = append(keys, key)
		}
		if slices.ContainsFunc(keys, func(key string) bool { return rules[key] != nil && isOn(&rules[key].Policy) }) {
			continue // Its other volumes inherit that policy.
		}
		for _, key := range keys {
			if isUnset(key) {
				names = append(names, titles[key])
			}
		}
	}
	other := func(a Agent) bool { return a.Host != s.agents[0].Host }
	return slices.Compact(slices.Sorted(slices.Values(names))), c.bucket != "" || slices.ContainsFunc(s.agents, other)
}

// hasAnonymous reports whether a service is known to have anonymous volumes. Those of an image's VOLUMEs are known only
// after a task has reported them.
func (s *clusterView) hasAnonymous(project string, service *spec.Service) bool {
	stem := spec.AnonymousStem(project, service.Name)
	at, _ := slices.BinarySearch(s.names, stem)
	exists := false
	if at < len(s.names) {
		owner, _ := spec.AnonymousOwner(s.names[at])
		exists = owner == stem
	}
	declared := slices.ContainsFunc(service.Task.Mounts, func(m spec.Mount) bool { return m.Kind == spec.AnonymousMount })
	return service.KeepsVolumes() && (exists || declared)
}

// MarkTold records that the plan of an applied submission has shown the result of Untold. The record ends with the project.
func (c *Controller) MarkTold(p *spec.Project) {
	if names, _ := c.Untold(p); len(names) > 0 {
		c.told[p.Name] = true
		c.cluster.Save(toldPrefix+p.Name, true)
	}
}

// dropTold removes the records of MarkTold for the projects that no longer exist.
func (c *Controller) dropTold() {
	for _, project := range sorted.Keys(c.told) {
		if !c.cluster.HasService(project, "") {
			delete(c.told, project)
			c.cluster.Save(toldPrefix+project, nil)
		}
	}
}
