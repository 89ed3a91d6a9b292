package core

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/volumes"
)

// UseVolume performs the command api.UseVolume, or only checks it if that is a dry run. at is its agent.
//
// Errors: *Refusal.
func UseVolume(c *Core, now time.Time, cmd api.Command, at volumes.Place) (api.Plan, error) {
	c.now = now
	p := c.propose(cmd.Project)
	var lost []*task
	if v := c.volumes[cmd.Volume]; !isTransferred(p, cmd.Volume) && v != nil {
		var running *task
		lost, running = tasksOf(v)
		switch {
		case running != nil && running.slot.service.OneOff != nil:
			p.refuse(errs.Conflict, "", "task %s uses volume %s; wait for it, or run `mezzo kill %[1]s`", running.ID, v.Name)
		case running != nil:
			s := running.slot.service
			p.refuse(errs.Conflict, "", "task %s uses volume %s; stop it first with `mezzo down %s/%s`", running.ID, v.Name, s.Project, s.Name)
		case len(lost) > 0 && !cmd.Force:
			p.refuse(errs.Conflict, "", "a task on %s, which is away, may still write to volume %s; add --force to give up that copy",
				lost[0].Host, v.Name)
		case v.Agent != "" && v.Agent != at.Agent:
			p.warn("the copy of %s on %s is no longer used; `mezzo volumes rm` deletes it", v.Name, v.Host)
		}
	}
	if !c.HasVolume(cmd.Volume) {
		checkNewVolumes(p, 1)
	}
	if cmd.DryRun {
		return p.result()
	}
	p.steps = append(p.steps, func() {
		for _, t := range lost {
			abandon(t)
		}
		c.cluster.transfers.book.Spare(cmd.Volume, at)
		tie(c, cmd.Volume, at).Mixed = ""
		c.keeper.Soon(cmd.Volume) // Its snapshots have other data.
	})
	return p.apply()
}

// tasksOf returns the lost tasks of a volume, sorted by ID, and the first of its other tasks, or nil.
func tasksOf(v *volume) (lost []*task, other *task) {
	for t := range v.tasks {
		if t.lost() {
			lost = append(lost, t)
		} else if other == nil || t.ID < other.ID {
			other = t
		}
	}
	slices.SortFunc(lost, func(a, b *task) int { return strings.Compare(a.ID, b.ID) })
	return lost, other
}

// tie records that an agent has the data of a named volume. No task will create that volume.
func tie(c *Core, name string, at volumes.Place) *volume {
	isNew := c.volumes[name] == nil
	v := c.volume(name, api.ProjectOfVolume(name))
	if isNew {
		v.Unclaimed, v.Owned = true, false
	}
	if v.Agent != at.Agent {
		e := api.Event{Kind: api.VolumeEvent, Scope: api.Scope{Project: v.Project}, Message: fmt.Sprintf("%s is on %s", v.title(), at.Host)}
		c.report(AboutVolumes(c, e, name))
	}
	v.location = location{Agent: at.Agent, Host: at.Host, Port: at.Port, Touched: true}
	v.Exists = true
	v.Copies = nil
	c.saveVolume(v)
	for _, s := range sortedServices(v.users) {
		for _, sl := range s.slots {
			sl.retry() // Its tasks may have failed for lack of the volume.
		}
		s.unsettle()
	}
	c.stale = true
	return v
}
