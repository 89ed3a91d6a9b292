package admission

import (
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/proposal"
)

// describeKinds says in a plan what each service of a file is. It asks before a deployed service becomes a plain command, because that
// can be a side effect, as of removing a port, and nobody would notice it until the next crash.
func describeKinds(p *proposal.Proposal, file *spec.Project) {
	specs := map[string]*spec.Service{}
	for i := range file.Services {
		specs[file.Services[i].Name] = &file.Services[i]
	}
	for i := range p.Plan.Changes {
		c := &p.Plan.Changes[i]
		next := specs[c.Service]
		if next == nil {
			continue
		}
		c.Kind = next.Kind()
		if !next.IsPlain() || c.Action == api.Unchanged {
			continue
		}
		c.Notes = append(c.Notes, "is not restarted if it exits or fails; a server or a worker needs `restart: always`")
		if s := p.Store.Service(p.Plan.Project, c.Service); s.Exists() && !s.Current.IsPlaceholder() && s.Current.Spec.RestartsAfterFailure() {
			p.Risk("%s would no longer be restarted after a failure, because it has no `restart`, replicas, port or health check; "+
				"if it is a server or a worker, give it `restart: always`", c.Service)
		}
	}
}
