package core

import (
	"slices"

	"mezzo/api/services/spec"
	"mezzo/components/services/placement"
)

// A user moves a service with paths of the host by giving it a constraint that rules its agent out. The data stays
// behind. So until a task has worked on the new agent, the stand-in remembers the former one, and a rollback or
// a corrected file returns there.

// chooseHost updates the location of the service's stand-in if the constraints that apply have changed.
func chooseHost(s *service) {
	v := s.current
	if !s.Rollout.Released {
		v = s.version(s.Stable)
	}
	vol := s.core.volumes[s.Project+"/"+s.Name]
	if v == nil || vol == nil || slices.Equal(vol.Constraints, v.spec.Placement.Constraints) {
		return
	}
	if vol.Former != nil {
		vol.location = *vol.Former
		vol.Former = nil
	}
	if vol.Agent != "" && !slices.Equal(vol.Constraints, v.spec.Placement.Constraints) && rulesOut(&s.core.cluster, v, vol) {
		vol.Former = new(vol.location)
		vol.location = location{}
	}
	vol.Constraints = v.spec.Placement.Constraints
	s.core.saveVolume(vol)
	s.core.stale = true
}

// rulesOut reports whether the agent of a volume fails a constraint of a version.
func rulesOut(k *cluster, v *version, vol *volume) bool {
	if n := k.home(vol); n != nil {
		return v.constraints.Unmet(&n.Agent) != ""
	}
	// Of an agent that is away, only the ID and the host name are known.
	return v.constraints.On(spec.FieldHostname, spec.FieldID).Unmet(&placement.Agent{ID: vol.Agent, Host: vol.Host}) != ""
}

// left reports whether v is a stand-in that has moved away from the agent of a task.
func (v *volume) left(t *task) bool { return v.standIn() && v.Agent != t.Agent && v.Host != t.Host }

// confirmHost completes a move of the service when a task has worked on the new agent.
func confirmHost(t *task) {
	s := t.slot.service
	if vol := s.core.volumes[s.Project+"/"+s.Name]; vol != nil && vol.Former != nil && vol.Agent == t.Agent {
		vol.Former = nil
		s.core.saveVolume(vol)
	}
}

// removedWriter returns a task of a removed service on n that writes to the same path of the host as v, or nil. Each
// service has its own stand-in, so only the path shows that v belongs to the same service under a new name.
func removedWriter(v *version, n *node) (first *task) {
	if !writesToHost(v.spec) {
		return nil
	}
	shared := func(m spec.Mount) bool {
		same := func(own spec.Mount) bool { return writesToPath(own) && own.Source == m.Source }
		return writesToPath(m) && slices.ContainsFunc(v.spec.Task.Mounts, same)
	}
	for t := range n.tasks {
		old := t.version.spec
		if t.slot.service.Removed && writesToHost(old) && slices.ContainsFunc(old.Task.Mounts, shared) && (first == nil || t.ID < first.ID) {
			first = t
		}
	}
	return first
}
