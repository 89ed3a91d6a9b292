package state

import (
	"encoding/json"

	"google.golang.org/protobuf/proto"

	"mezzo/api/grant"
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

// WidenGrant gives the version the grant g if that allows at least as much. So a version that has failed for lack of a
// permission works once its submitter has that permission, and submits it again. g may be nil.
func (v *Version) WidenGrant(g *grant.Grant) {
	if g != nil && g.Covers(v.Grant()) {
		v.Edit().Granted.Grant = g
	}
}

// Granted is a version of a service, with the grant of its tasks.
type Granted struct {
	Project string
	Spec    *spec.Service // must not be changed; a version always has the same pointer
	Grant   *grant.Grant
}

// InUse returns the versions that have tasks, or that can get some without a request.
func (st *Store) InUse() (all []Granted) {
	st.EachServiceAndOneOff(func(s *Service) {
		for _, v := range s.Versions {
			if v.Tasks > 0 || !s.Removed && (v.InUse() || v.hasActiveRun()) {
				all = append(all, Granted{s.Project, v.Spec, v.Grant()})
			}
		}
	})
	return all
}
