package volume

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/state"
)

// FailsOver reports whether a volume has opted in to an automatic restore after the loss of its machine.
func (m *Manager) FailsOver(volume string) bool {
	p, _ := m.Snapshots.Policy(m.store.Resolve(volume))
	return p != nil && p.Failover
}

// LeaseFor returns the lease that the data of the slot's next task needs, or 0.
func (m *Manager) LeaseFor(sl *state.Slot, v *state.Version) time.Duration {
	writes := sl.Writes(v)
	// An anonymous volume has no record until its first write, and then gets the policy of its service.
	awaited := len(writes) == 0 && anonymousFailOver(sl.Service.Current.Spec)
	if v.Spec.Task.Failover || awaited || slices.ContainsFunc(writes, m.FailsOver) {
		return m.store.Config.Lease
	}
	return 0
}

// anonymousFailOver reports whether a service's file lets its anonymous volumes opt in to failover.
func anonymousFailOver(s *spec.Service) bool {
	return s.KeepsVolumes() && s.Snapshots != nil && s.Snapshots.Failover
}

// MissingLease returns a sentence if a task of the service started before its volume opted in to failover, and otherwise "".
func (m *Manager) MissingLease(s *state.Service) string {
	for _, sl := range s.Slots {
		if t := sl.Staying(); t != nil && t.Lease == 0 && m.LeaseFor(sl, t.Version) > 0 {
			return fmt.Sprintf("no failover yet, because its task on %s has no lease; `mezzo restart %s` gives it one", t.Host, s.Title())
		}
	}
	return ""
}

// DescribeLease completes a sentence about a task on a silent agent.
func DescribeLease(t *state.Task) string {
	if next := NextStep(t); next != "" {
		return "; " + next
	}
	return ""
}

// NextStep says what brings back a task with data whose agent is silent. It is empty for other tasks, unless the agent's
// certificate has expired, or its disk is back at another address.
func NextStep(t *state.Task) string {
	switch _, ok := t.LeaseEnd(); {
	case ok:
		return "it is replaced when its lease has run out"
	case t.Lost() && t.BlocksItsDisk() && isDiskElsewhere(t): // `mezzo recover` refuses a disk that is connected.
		step := "its disk is back with a new agent ID and address; if that is no copy of the machine, " +
			"ask an admin to run `mezzo agents rm " + t.Agent + "`"
		if t.MayHaveData() { // The end of the task gives up its unreported volumes.
			step += ", but only once `mezzo volumes --all` lists the volumes of that disk again"
		}
		return step
	case t.Version.Spec.Task.WritesToShare() || MovesWithData(t) || t.MayHaveData():
		return RecoveryStep(t)
	}
	return t.Node.NextStep("")
}

// RecoveryStep returns the next step for a task on a silent agent that only a recovery gives up.
func RecoveryStep(t *state.Task) string {
	var there []*state.Volume
	for _, name := range t.Volumes() {
		if v := t.Store().Volumes[name]; v != nil && v.On(t.Node) {
			there = append(there, v)
		}
	}
	step := "if that machine is off, ask an admin or operator to run `mezzo recover " + t.Host + "`"
	return t.Node.NextStep(t.Store().RecoveryStep(step, there...))
}

// isDiskElsewhere reports whether the disk of a task's agent belongs to an agent with another ID and another address.
func isDiskElsewhere(t *state.Task) bool {
	old := t.Place()
	n := t.Store().Cluster.Find(old)
	return n != nil && n != t.Node && n.Verdict == state.Present && n.Disk != "" && n.Disk == old.Disk && !old.SameDiskAndAddress(n.Place())
}

// NoteLeases adds a note to a plan that names the services that stop when their agents lose the masters.
func (m *Manager) NoteLeases(p *proposal.Proposal, project *spec.Project, specs []spec.Service) {
	optsIn := func(mount spec.Mount) bool {
		declares := func(v spec.Volume) bool { return v.Name == mount.Source && v.Snapshots != nil && v.Snapshots.Failover }
		return state.WritesToVolume(mount) && (slices.ContainsFunc(project.Volumes, declares) || m.FailsOver(spec.ForSlot(mount.Source, 1)))
	}
	var names []string
	for i := range specs {
		if s := &specs[i]; s.Task.Failover || anonymousFailOver(s) || slices.ContainsFunc(s.Task.Mounts, optsIn) {
			names = append(names, s.Name)
		}
	}
	if len(names) > 0 {
		p.Note("losing the masters for %v stops %s, because failover needs a lease; "+
			"tasks start again when the masters are back", m.store.Config.Lease, strings.Join(names, ", "))
	}
}
