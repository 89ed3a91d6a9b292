// Package vault holds the secrets that principals store for their tasks. It does no I/O.
//
// The values are encrypted ("sealed"), here and in the replicated log. The master decrypts a value
// only to send it to the agent of a task that uses it.
//
//mezzo:pure package
package vault

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	pb "mezzo/api/registry"
	"mezzo/api/secrets"
	"mezzo/api/teams"
	"mezzo/master/registry"
)

const (
	// MaxPerPrincipal is how many secrets one principal can have.
	MaxPerPrincipal = 500
	// maxBytes limits the total size of the encrypted values, because every master keeps them in memory.
	maxBytes = 256 << 20
)

// ID identifies a secret.
type ID struct{ Principal, Name string }

// String returns "principal/name", the form in which tasks of other principals refer to the secret.
func (i ID) String() string { return i.Principal + "/" + i.Name }

// Vault is the in-memory index of a cluster's secrets. It enforces the limits above, and leaves
// encryption, authorization and saving to its callers.
type Vault struct {
	secrets map[ID]*pb.Secret
	count   map[string]int // number of secrets, by principal
	bytes   int            // size of all encrypted values
}

// New returns a vault that contains the secrets loaded from the registry.
func New(saved []*pb.Secret) *Vault {
	v := &Vault{secrets: map[ID]*pb.Secret{}, count: map[string]int{}}
	for _, s := range saved {
		v.set(s)
	}
	return v
}

func idOf(s *pb.Secret) ID { return ID{s.GetPrincipal(), s.GetName()} }

func (v *Vault) set(s *pb.Secret) {
	v.drop(idOf(s))
	v.secrets[idOf(s)] = s
	v.count[s.GetPrincipal()]++
	v.bytes += len(s.GetSealed())
}

func (v *Vault) drop(id ID) {
	s := v.secrets[id]
	if s == nil {
		return
	}
	delete(v.secrets, id)
	v.bytes -= len(s.GetSealed())
	v.count[id.Principal]--
	if v.count[id.Principal] == 0 {
		delete(v.count, id.Principal)
	}
}

// Put stores a secret, replacing any with the same ID. It returns the registry change to save.
//
// Errors: errs.Invalid for a bad name or principal, errs.Exhausted if the count or size limit would be exceeded.
func (v *Vault) Put(s *pb.Secret) (registry.Change, error) {
	if err := secrets.CheckName(s.GetName()); err != nil {
		return registry.Change{}, err
	}
	if err := registry.CheckText("principal", s.GetPrincipal()); err != nil {
		return registry.Change{}, err
	}
	old := v.secrets[idOf(s)]
	switch {
	case old == nil && v.count[s.GetPrincipal()] >= MaxPerPrincipal:
		return registry.Change{}, fmt.Errorf("too many secrets: the limit is %d per principal; remove some: %w",
			MaxPerPrincipal, errs.Exhausted)
	case v.bytes-len(old.GetSealed())+len(s.GetSealed()) > maxBytes:
		return registry.Change{}, fmt.Errorf("the secrets of all principals would exceed %d MiB; remove some: %w",
			maxBytes>>20, errs.Exhausted)
	}
	v.set(s)
	return registry.Secret(s.GetPrincipal(), s.GetName(), s), nil
}

// Remove removes a secret. It returns the change that removes it from the registry.
//
// Errors: errs.NotFound.
func (v *Vault) Remove(id ID) (registry.Change, error) {
	if v.secrets[id] == nil {
		return registry.Change{}, fmt.Errorf("there is no secret %q of %s; `mezzo secret ls` lists them: %w",
			id.Name, teams.Describe(id.Principal), errs.NotFound)
	}
	v.drop(id)
	return registry.Secret(id.Principal, id.Name, nil), nil
}

// Get returns a secret, or nil if there is none with this ID.
func (v *Vault) Get(id ID) *pb.Secret { return v.secrets[id] }

// All returns all secrets, sorted by principal and name.
func (v *Vault) All() []*pb.Secret {
	all := make([]*pb.Secret, 0, len(v.secrets))
	for _, s := range v.secrets {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b *pb.Secret) int {
		return cmp.Or(cmp.Compare(a.GetPrincipal(), b.GetPrincipal()), cmp.Compare(a.GetName(), b.GetName()))
	})
	return all
}
