package volumemove

import (
	"slices"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core/state"
)

// whyNoRecovery implements state.Store.WhyNoRecovery. It makes the plan that `mezzo recover` would make, so that no message advises
// a command which the leader would refuse.
func (m *Mover) whyNoRecovery(v *state.Volume) string {
	if !transferable(v) {
		return ""
	}
	g := m.groupOf(v.Name)
	if v.IsUnreported() { // A recovery gives such a volume up, but only together with the others of its group.
		others := g.recoveredWith(v)
		i := slices.IndexFunc(others, func(other *state.Volume) bool { return other != v })
		if i < 0 {
			return ""
		}
		v = others[i]
	}
	plain := g.planRecovery(v, false /* empty */)
	if plain.Phase != api.Impossible {
		return ""
	}
	if empty := g.planRecovery(v, true /* empty */); empty.Phase == api.Impossible {
		return "no recovery is possible now: " + empty.Message
	}
	return plain.Message // It names the command that works.
}
