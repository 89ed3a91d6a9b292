package launch

import (
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/volumes"
)

// The limits of the label labels.Data. An agent has no more named volumes, and the scheduler of services lists no more writers.
const maxClaims, maxWriters = 1000, 100

// claimData applies the label labels.Data.
func (p *Plan) claimData(l *v1.Labels) error {
	claims, err := labels.DataOf(l)
	if err != nil {
		return err
	}
	hasTooMany := func(c labels.DataClaim) bool { return len(c.Writers) > maxWriters }
	if len(claims.Volumes) > maxClaims || slices.ContainsFunc(claims.Volumes, hasTooMany) {
		return invalid("the label %s may name at most %d volumes, with %d writers each", labels.Data, maxClaims, maxWriters)
	}
	for _, c := range claims.Volumes {
		if _, twice := p.Claims[c.Name]; twice || !c.Data.Valid() || !c.Alias.Valid() {
			return invalid("the label %s names volume %.130q twice, or with a malformed ID, generation or alias", labels.Data, c.Name)
		}
		if p.Claims == nil {
			p.Claims = map[string]labels.DataClaim{}
		}
		p.Claims[c.Name] = c
	}
	return nil
}

// Found is what an agent has under the name of a volume.
type Found struct {
	Exists bool             // the volume has data
	Data   volumes.Identity // of that data
	// Retained has the IDs of the volume's retained copies. They matter only if the volume has no data.
	Retained []string
}

// CheckData returns an error unless the launch may use a named or anonymous volume. If it may, and the volume has no data, the launch
// creates that with the identity of its claim.
//
// An order to create is void once the agent has set that data aside: the new volume would be empty, and have the ID of the user's rows.
//
// The errors begin with their commands, because a service's status keeps only the beginning of a message.
//
// Errors: errs.NotFound if the data is missing; errs.Conflict if the volume has other data.
func (p *Plan) CheckData(name string, found Found) error {
	claim, claimed := p.Claims[name]
	want := claim.Data
	switch {
	case found.Exists && (want.ID == "" || want == found.Data):
		return nil
	case found.Exists:
		return fmt.Errorf("volume %q has other data on this agent; `mezzo volumes use %s %[1]s` takes it, `mezzo volumes restore %[1]s "+
			"--replace` a snapshot; it has %[3]s, and the task needs %[4]s: %[5]w",
			name, p.Spec.Labels[LabelAgent], describeData(found.Data), describeData(want), errs.Conflict)
	case claimed && !claim.Create, slices.Contains(p.ExistingVolumes, name), want.ID != "" && slices.Contains(found.Retained, want.ID):
		return fmt.Errorf("volume %q is missing on this agent; `mezzo volumes restore %[1]s --replace` brings back a snapshot, and "+
			"`mezzo volumes` lists the copies; the task must not start with an empty one: %[2]w", name, errs.NotFound)
	}
	return nil
}

func describeData(data volumes.Identity) string {
	if data.ID == "" {
		return "no ID"
	}
	return fmt.Sprintf("ID %s of generation %d", data.ID, data.Generation)
}
