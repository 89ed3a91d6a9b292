package state

import (
	"cmp"

	"mezzo/api/reasons"
	"mezzo/api/reasons/oldpeer"
)

// upgrade adds the facts that a record of 0.1.0 has only in its texts.
func (r *ServiceRecord) upgrade() {
	if code, detail := oldpeer.Service(r.Frozen); code == reasons.SetAside {
		r.Quarantine = cmp.Or(r.Quarantine, detail)
	}
	if o := r.OneOff; o != nil && o.Killed != "" && o.KilledBy == "" {
		o.KilledBy = ByScheduler
		if oldpeer.KilledByUser(o.Killed) {
			o.KilledBy = ByUser
		}
	}
}

// upgrade adds the kind, which a record of 0.1.0 has only in its name.
func (r *VolumeRecord) upgrade() {
	if r.Kind == "" {
		r.Kind = Named
		if oldpeer.IsHostPaths(r.Name) {
			r.Kind = HostPaths
		}
	}
}

// upgrade adds the code that a record of 0.1.0 lacks.
func (r *TaskRecord) upgrade() {
	r.PortReason = cmp.Or(r.PortReason, oldpeer.ClosedPort(r.NotListening))
}
