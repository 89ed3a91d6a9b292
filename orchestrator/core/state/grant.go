package state

import (
	"encoding/json"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/grant"
)

// Author is the user who makes a request.
type Author struct {
	Name string
	// Grant describes the user's permissions. A version stores the grant of the user who submitted its spec, and
	// all its tasks run with that grant. The service therefore keeps working if the user's account is removed, and
	// other members of the team can't borrow the grant for a different spec.
	Grant *grant.Grant
}

// storedGrant wraps a grant for storage in a record. Its JSON is the grant's protobuf encoding, as a base64 string.
type storedGrant struct{ Grant *grant.Grant }

// MarshalJSON implements json.Marshaler.
func (g storedGrant) MarshalJSON() ([]byte, error) {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(g.Grant)
	return Encode(data), err
}

// UnmarshalJSON implements json.Unmarshaler.
func (g *storedGrant) UnmarshalJSON(text []byte) error {
	var data []byte
	if err := json.Unmarshal(text, &data); err != nil {
		return err
	}
	g.Grant = &grant.Grant{}
	return proto.Unmarshal(data, g.Grant)
}

// Grant returns the permissions of the version's tasks. The caller must not change them.
func (v *VersionRecord) Grant() *grant.Grant { return v.Granted.Grant }

// WidenGrant replaces the version's grant with g, if g allows at least as much. A version that failed for lack of a
// permission thus works once its submitter has gained that permission and submits it again. g may be nil.
func (v *Version) WidenGrant(g *grant.Grant) {
	if g != nil && g.Covers(v.Grant()) && g.CanActAs(v.Grant()) {
		v.Edit().Granted.Grant = g
	}
}

// Granted pairs the spec of one version with the grant under which its tasks run.
type Granted struct {
	Project string
	Spec    *spec.Service // read-only; the pointer stays the same until the version learns its digest
	Grant   *grant.Grant
}

// InUse returns the spec and the grant of every version that has tasks, or may get some without a further request
// from a user.
// Of the one-off jobs, it returns only OneOffVersions.
func (st *Store) InUse() (all []Granted) {
	st.EachService(func(s *Service) {
		for _, v := range s.Versions {
			if v.Tasks > 0 || !s.Removed && (v.InUse() || v.hasActiveRun()) {
				all = append(all, Granted{s.Project, v.Spec, v.Grant()})
			}
		}
	})
	for _, v := range st.OneOffVersions() {
		all = append(all, Granted{"", v.Spec, v.Grant()})
	}
	return all
}
