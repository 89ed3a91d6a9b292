package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/backup"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/volumes"
	"mezzo/components/services/gang"
	"mezzo/internal/sorted"
)

// Inventory says where the tenant's named volumes are.
type Inventory struct {
	Asked   map[string]bool            // the IDs of the agents that have answered
	Volumes map[string][]volumes.Place // by name
}

// Review compares the records with the tasks and the volumes, during the pause after a restore. The findings have no
// team. If final is set, Review also prepares the end of the pause: it freezes the services whose records
// are out of date, and ties the volumes to the agents that have them.
func Review(c *Core, now time.Time, inventory Inventory, final bool) (all []backup.Finding) {
	c.now = now
	c.eachService(func(s *service) {
		if s.Removed {
			return
		}
		frozen := whyOutdated(s)
		if message := cmp.Or(frozen, startsAgain(s)); message != "" {
			all = append(all, backup.Finding{Name: s.Project + "/" + s.Name, Message: message})
		}
		if !final {
			return
		}
		if frozen != "" {
			freeze(s, frozen)
		}
		if s.Job.Scheduled.Before(c.cfg.Restored) { // The lost masters may have started the runs that were due.
			s.Job.Scheduled = c.cfg.Restored
		}
		s.save()
		s.unsettle()
	})
	for _, s := range jobsOfBackup(c) {
		all = append(all, backup.Finding{Name: "task " + s.Name, Message: mayHaveRun})
	}
	if final {
		EndJobsOfBackup(c)
	}
	names := slices.Concat(sorted.Keys(c.volumes), sorted.Keys(inventory.Volumes))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if message := reviewVolume(c, name, inventory, final); message != "" {
			all = append(all, backup.Finding{Name: "volume " + name, Message: message})
		}
	}
	return all
}

// mayHaveRun is the reason for ending a job that was waiting when the backup was taken.
const mayHaveRun = "it may have run after the backup, so it is not launched; run it again if it has not"

// jobsOfBackup returns the one-off jobs that the backup has, and that have no task.
func jobsOfBackup(c *Core) []*service {
	return slices.DeleteFunc(slices.Clone(c.line.jobs), func(s *service) bool {
		settled := s.OneOff.RankEnd == gang.Succeeded || s.OneOff.RankEnd == gang.Final
		return oneOff{s}.task() != nil || settled || s.OneOff.Shown.Submitted.After(c.cfg.Restored)
	})
}

// EndJobsOfBackup ends as many of the jobs that waited in the backup as fit into one Flush, and reports whether more are left.
// After the final Review, call it and then Flush, and repeat until it returns false.
func EndJobsOfBackup(c *Core) (more bool) {
	for _, s := range jobsOfBackup(c) {
		if c.store.full() {
			return true
		}
		if o := (oneOff{s}); o.isRank() {
			noteRankEnd(o, gang.Final, v1.TaskState_TASK_UNKNOWN, mayHaveRun, mayHaveRun)
		} else {
			o.end(v1.TaskState_TASK_UNKNOWN, mayHaveRun)
		}
	}
	return false
}

// liveTasks returns the tasks of a service that are neither stopping nor lost.
func liveTasks(s *service) (all []*task) {
	for _, sl := range s.slots {
		for _, t := range sl.Tasks {
			if !t.Stopping && !t.lost() && t.Orphaned.IsZero() {
				all = append(all, t)
			}
		}
	}
	return all
}

// Parts of the reasons why a service is frozen.
const (
	untilUp      = "; its tasks stay, but none is replaced until `mezzo up`"
	otherVersion = "it runs another version than the backup has" + untilUp
)

// whyOutdated returns why following the records of a service would stop a task or add a writer, or "".
func whyOutdated(s *service) string {
	v, live := s.current, liveTasks(s)
	switch {
	case v.StandsFor != "":
		return "the backup lacks it" + untilUp
	case s.Rollout.Started.After(s.core.cfg.Restored): // A user has said what it should be.
		return s.Frozen
	case v.spec.Autoscale != nil && s.Replicas > v.spec.Autoscale.Max:
		return "it has more replicas than the backup allows" + untilUp
	}
	onAgent := map[*node]int{}
	for _, t := range live {
		onAgent[t.node]++
		limit := v.spec.Placement.MaxPerAgent
		switch {
		case t.version.Template != v.Template && (v.spec.Job == nil || t.version.StandsFor != ""):
			return otherVersion
		case !t.hasSizeOf(t.version) && v.spec.Job == nil:
			return "it has another size than the backup has" + untilUp
		case t.node.registered() && v.constraints.Unmet(&t.node.Agent) != "", limit > 0 && onAgent[t.node] > limit:
			return "it runs where the backup does not allow it" + untilUp
		}
	}
	for _, vol := range s.volumes {
		if !slices.Contains(forSlot(v.writes, numberIn(v, vol.Name)), vol.Name) {
			continue
		}
		for t := range vol.tasks {
			if len(live) == 0 && t.version.StandsFor != "" && t.slot.service != s && slices.Contains(t.writes(), vol.Name) {
				return "a newer service writes to its volume " + vol.Name + "; it starts no task until `mezzo up`"
			}
		}
	}
	return s.Frozen // An adoption or an earlier restore has set it.
}

// startsAgain describes the replicas that a service lacks. They may have failed, or a user may have removed them.
func startsAgain(s *service) string {
	missing := s.Replicas - len(liveTasks(s))
	for _, sl := range s.slots {
		if !sl.Retired && sl.Done != "" {
			missing--
		}
	}
	if missing <= 0 || s.current.spec.Job != nil || s.current.spec.Global || stopped(s) {
		return ""
	}
	return fmt.Sprintf("it lacks %s of %d, which start after the pause; `mezzo scale` or `mezzo down` prevents that", replicasText(missing),
		s.Replicas)
}

// reviewVolume describes how a volume differs from its record, which it corrects if final is set.
func reviewVolume(c *Core, name string, inventory Inventory, final bool) (message string) {
	v, places := c.volumes[name], inventory.Volumes[name]
	if v == nil {
		v = newVolume(name, "")
	}
	for t := range v.tasks {
		// The task shows which copy is in use. If its agent is silent, a recovery may have replaced it after the backup.
		if !t.lost() && t.Orphaned.IsZero() && !t.unknown() && t.node.registered() {
			return ""
		}
	}
	home := c.cluster.home(v)
	knownAbsent := v.Agent == "" || home != nil && inventory.Asked[home.ID]
	var copies []string
	switch {
	case len(places) == 0 && knownAbsent && v.Exists && !v.standIn() && v.Agent != "":
		return "no agent has it; its services fail instead of starting empty, until `mezzo volumes rm` or `mezzo volumes import`"
	case len(places) == 0:
		return ""
	case len(places) == 1 && home != nil && home.ID == places[0].Agent && v.Agent != "":
		places[0].Port = v.Port
	case len(places) == 1 && knownAbsent:
		message = "it is on " + places[0].Host + ", and will be used there"
	default:
		for _, p := range places {
			copies = append(copies, p.Host)
		}
		if !knownAbsent {
			copies = append(copies, v.Host)
		}
		slices.Sort(copies)
		message = whichCopy(name, copies)
	}
	if final {
		v = tie(c, name, places[0])
		v.Copies = copies
	}
	return message
}

func whichCopy(name string, hosts []string) string {
	return fmt.Sprintf("volume %s has copies on %s; choose one with `mezzo volumes use AGENT %[1]s`", name,
		strings.Join(hosts[:min(len(hosts), 5)], ", "))
}
