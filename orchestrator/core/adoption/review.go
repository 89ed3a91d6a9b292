package adoption

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/batch"
	"mezzo/orchestrator/core/jobs"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
)

// Inventory says where the tenant's named volumes are.
type Inventory struct {
	Asked   map[string]bool            // the IDs of the agents that have answered
	Volumes map[string][]volumes.Place // by name
}

// Review compares the records with the tasks and the volumes, during the pause after a restore. The findings have no
// team. If final is set, Review also prepares the end of the pause: it freezes the services whose records
// are out of date, and binds the volumes to the agents that have them.
func Review(store *state.Store, queue *batch.Queue, inventory Inventory, final bool) (all []backup.Finding) {
	store.EachService(func(s *state.Service) {
		if s.Removed {
			return
		}
		frozen := rollout.WhyOutdated(s)
		if message := cmp.Or(frozen, startsAgain(s)); message != "" {
			all = append(all, backup.Finding{Name: s.Project + "/" + s.Name, Message: message})
		}
		waited := frozen == "" && jobs.WaitedInBackup(s)
		if waited {
			all = append(all, backup.Finding{Name: s.Project + "/" + s.Name, Message: jobs.MayHaveRun})
		}
		if !final {
			return
		}
		if waited {
			jobs.FailRunsOfBackup(s)
		}
		if frozen != "" {
			s.Freeze(frozen)
		}
		if s.Job.Scheduled.Before(store.Config.Restored) { // The lost masters may have started the runs that were due.
			s.Edit().Job.Scheduled = store.Config.Restored
		}
	})
	all = append(all, queue.Review()...)
	if final {
		queue.EndJobsOfBackup()
	}
	names := slices.Concat(sorted.Keys(store.Volumes), sorted.Keys(inventory.Volumes))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if store.Resolve(name) != name {
			continue
		}
		if message := reviewVolume(store, name, inventory, final); message != "" {
			all = append(all, backup.Finding{Name: "volume " + store.CurrentName(name), Message: message})
		}
	}
	return all
}

// startsAgain describes the replicas that a service lacks. They may have failed, or a user may have removed them.
func startsAgain(s *state.Service) string {
	missing := s.Replicas - len(s.LiveTasks())
	for _, sl := range s.Slots {
		if !sl.Retired && sl.Done != "" {
			missing--
		}
	}
	replicated := s.Current.Spec.Job == nil && !s.Current.Spec.Global
	if missing <= 0 || !replicated || s.Stopped() {
		return ""
	}
	return fmt.Sprintf("it lacks %s of %d, which start after the pause; `mezzo scale` or `mezzo down` prevents that",
		state.ReplicasText(missing), s.Replicas)
}

// reviewVolume describes how a volume differs from its record, which it corrects if final is set.
func reviewVolume(store *state.Store, name string, inventory Inventory, final bool) (message string) {
	v, places := store.Volumes[name], inventory.Volumes[name]
	if v == nil {
		v = &state.Volume{}
	}
	for t := range v.Tasks {
		// The task shows which copy is in use. If its agent is silent, a recovery may have replaced it after the backup.
		if t.InContact() && !t.IsOrphan() && t.Node.Registered() {
			return ""
		}
	}
	data := v.Data
	own, found := latestCopy(store, v, places)
	if found {
		places, data = []volumes.Place{own.At}, own.Data
	}
	home := store.Cluster.Home(v)
	knownAbsent := v.Agent == "" || home != nil && inventory.Asked[home.ID]
	expected := v.Exists && !v.IsHostPaths() && v.Agent != ""
	hasHome := home != nil && v.Agent != ""
	var copies []string
	switch {
	case len(places) == 0 && knownAbsent && expected:
		return "no agent has it; its services fail instead of starting empty, " +
			"until `mezzo volumes restore --replace`, `mezzo volumes import` or `mezzo volumes rm`"
	case len(places) == 0 && !hasHome && expected: // The search for snapshots may not have ended, so the later status names the step.
		return fmt.Sprintf("no agent has the disk of %s; if that is lost, `mezzo services` says after the pause how to go on", v.Host)
	case len(places) == 0:
		return ""
	case len(places) == 1 && hasHome && home.ID == places[0].Agent:
		places[0].Port = v.Port
	case len(places) == 1 && (knownAbsent || data.Generation > v.Data.Generation):
		message = "it is on " + places[0].Host + ", and will be used there"
	default:
		for _, p := range places {
			copies = append(copies, p.Host)
		}
		if !knownAbsent {
			copies = append(copies, v.Host)
		}
		slices.Sort(copies)
		message = volume.WhichCopy(store.CurrentName(name), copies)
	}
	c, reported := store.Inventory.Live(name, places[0])
	otherData := reported && data.ID != "" && c.Data.ID != data.ID
	if otherData && copies == nil && v.HasData() {
		return fmt.Sprintf("%s has other data under its name, and its services fail until `mezzo volumes use %[1]s %s` takes that",
			c.At.Host, store.CurrentName(name))
	}
	if !v.HasData() || !found && !v.Place().Is(places[0]) {
		data = volumes.Identity{} // The agent reports it after the pause.
	}
	if final {
		at := places[0]
		if copies != nil && v.Machine && v.Agent != "" { // It stays that machine's until a user has chosen.
			at = v.Place()
		}
		v = volume.Bind(store, name, at, data)
		v.Edit().Copies = copies
	}
	return message
}

// latestCopy returns the copy with the highest generation, if all places have reported a volume's own data, and that copy is no
// older than the record.
func latestCopy(store *state.Store, v *state.Volume, places []volumes.Place) (latest state.Copy, found bool) {
	ties := 0
	for _, at := range places {
		switch c, ok := store.Inventory.Live(v.Name, at); {
		case !ok || c.Data.ID != v.Data.ID: // A user may have chosen that copy after the backup.
			return latest, false
		case c.Data.Generation < v.Data.Generation:
		case ties == 0 || c.Data.Generation > latest.Data.Generation:
			latest, ties = c, 1
		case c.Data.Generation == latest.Data.Generation:
			ties++
		}
	}
	return latest, ties == 1
}
