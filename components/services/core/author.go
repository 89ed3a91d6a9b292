package core

import (
	"encoding/json"

	"google.golang.org/protobuf/proto"

	"mezzo/api/grant"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// Author is the user who makes a request.
type Author struct {
	Name string
	// Grant has the user's permissions. A version keeps the grant of the user that submitted its spec, and all its tasks
	// get that one. So the service does not depend on the user's login, and other members can't use it for another spec.
	Grant *grant.Grant
}

// storedGrant is a grant in a record. Its JSON is that of its protobuf encoding.
type storedGrant struct{ grant *grant.Grant }

// MarshalJSON implements json.Marshaler.
func (g storedGrant) MarshalJSON() ([]byte, error) {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(g.grant)
	return encode(data), err
}

// UnmarshalJSON implements json.Unmarshaler.
func (g *storedGrant) UnmarshalJSON(text []byte) error {
	var data []byte
	if err := json.Unmarshal(text, &data); err != nil {
		return err
	}
	g.grant = &grant.Grant{}
	return proto.Unmarshal(data, g.grant)
}

// widenGrant gives the current version the author's grant if that allows at least as much. So a version that has failed
// for lack of a permission works once its submitter has that permission, and submits it again.
func (s *service) widenGrant() {
	if g := s.core.author.Grant; g != nil && g.Covers(s.current.Grant.grant) {
		s.current.Grant.grant = g
		s.saveVersion(s.current)
	}
}

func (s *service) saveVersion(v *version) { s.core.store.put(s.key("version", v.Number), v) }

// Granted is a version of a service, with the grant of its tasks.
type Granted struct {
	Project string
	Spec    *spec.Service // must not be changed; a version always has the same pointer
	Grant   *grant.Grant
}

// InUse returns the versions that have tasks, or that can get some without a request.
func (c *Core) InUse() (all []Granted) {
	c.eachServiceAndOneOff(func(s *service) {
		for _, v := range s.versions {
			if v.tasks > 0 || !s.Removed && (v == s.current || v.Number == s.Stable) {
				all = append(all, Granted{s.Project, v.spec, v.Grant.grant})
			}
		}
	})
	return all
}

// Rewrite is a service whose spec a request replaces, or that it creates or removes.
type Rewrite struct {
	Service string
	Earlier *Granted // the version that a rollback returns to; nil for other requests
}

// SubmissionRewrites returns the services that Submit would rewrite. The others keep their spec and their grant.
func (c *Core) SubmissionRewrites(sub api.Submission) []Rewrite {
	return c.proposeSubmission(sub).rewrites
}

// CommandRewrites returns the services that Command would rewrite.
func (c *Core) CommandRewrites(cmd api.Command) []Rewrite { return c.proposeCommand(cmd).rewrites }

// remove adds the removal of a service.
func (p *proposal) remove(s *service) {
	p.rewrites = append(p.rewrites, Rewrite{Service: s.Name})
	p.add(api.Change{Service: s.Name, Action: api.Remove}, s.remove)
}
