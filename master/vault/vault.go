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
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/secrets"
	"mezzo/api/mezzo/teams"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
)

// ID identifies a secret.
type ID struct{ Principal, Name string }

// String returns "principal/name", the form in which tasks of other principals refer to the secret.
func (i ID) String() string { return i.Principal + "/" + i.Name }

// Vault is the in-memory index of a cluster's secrets. It charges them to their principals, and leaves
// encryption, authorization and saving to its callers.
type Vault struct {
	secrets      map[ID]*pb.Secret
	count, bytes *ledger.Pool // the number of secrets, and the size of their stored values
}

// New returns a vault that contains the secrets loaded from the registry.
func New(saved []*pb.Secret, accounts *ledger.Pools) *Vault {
	v := &Vault{secrets: map[ID]*pb.Secret{}, count: accounts.Of(ledger.Secrets), bytes: accounts.Of(ledger.SecretSpace)}
	for _, s := range saved {
		v.set(s)
	}
	return v
}

func idOf(s *pb.Secret) ID { return ID{s.GetPrincipal(), s.GetName()} }

// sizeOf returns the bytes that a secret is charged for. s may be nil.
func sizeOf(s *pb.Secret) int64 { return int64(len(s.GetSealed()) + len(s.GetPlainValue())) }

func (v *Vault) set(s *pb.Secret) {
	v.drop(idOf(s))
	v.secrets[idOf(s)] = s
	v.count.Add(s.GetPrincipal(), 1)
	v.bytes.Add(s.GetPrincipal(), sizeOf(s))
}

func (v *Vault) drop(id ID) {
	s := v.secrets[id]
	if s == nil {
		return
	}
	delete(v.secrets, id)
	v.count.Add(id.Principal, -1)
	v.bytes.Add(id.Principal, -sizeOf(s))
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
	if err := v.count.Check(s.GetPrincipal(), 1); old == nil && err != nil {
		return registry.Change{}, err
	}
	if err := v.bytes.Check(s.GetPrincipal(), sizeOf(s)-sizeOf(old)); err != nil {
		return registry.Change{}, err
	}
	v.set(s)
	return registry.Secret(s.GetPrincipal(), s.GetName(), s), nil
}

// PutAll is like Put for several secrets. After an error, it has stored none of them.
func (v *Vault) PutAll(all []*pb.Secret) (changes []registry.Change, err error) {
	var replaced []*pb.Secret // for each change; nil if its secret is new
	for _, s := range all {
		old := v.secrets[idOf(s)]
		change, err := v.Put(s)
		if err == nil {
			changes, replaced = append(changes, change), append(replaced, old)
			continue
		}
		for i, old := range slices.Backward(replaced) {
			v.drop(idOf(all[i]))
			if old != nil {
				v.set(old)
			}
		}
		if len(changes) > 0 {
			err = fmt.Errorf("no secret was stored, because after %d of them: %w", len(changes), err)
		}
		return nil, err
	}
	return changes, nil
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
