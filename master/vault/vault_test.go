package vault_test

import (
	"errors"
	"fmt"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

const perAccount = 500 // docs/reference/limits.md

// TestVault checks storing, replacing and removing secrets at the per-principal limit. It then
// checks that a new leader restores the secrets from the saved changes.
func TestVault(t *testing.T) {
	v, saved := vault.New(nil, nil), map[string][]byte{}
	// put stores a secret and applies the change to saved, the simulated registry. The vault never
	// decrypts a value, so any string will do as the sealed (encrypted) value.
	put := func(principal, name, sealed string) error {
		change, err := v.Put(&pb.Secret{Principal: principal, Name: name, Sealed: []byte(sealed)})
		if err == nil {
			saved[change.Name] = change.Value
		}
		return err
	}

	// Bring principal "web" to its limit.
	for i := range perAccount {
		if err := put("web", fmt.Sprint("s", i), "x"); err != nil {
			t.Fatal(err)
		}
	}
	if err := put("web", "more", "x"); !errors.Is(err, errs.Exhausted) {
		t.Errorf("Put beyond the limit: %v, want errs.Exhausted", err)
	}
	if err := errors.Join(put("web", "s0", "new"), put("ann", "s0", "hers"), put("", "s0", "nobody's")); err != nil {
		t.Errorf("replacing a secret at the limit, and Put by other principals: %v", err)
	}
	if err := put("ann", "a/b", "x"); !errors.Is(err, errs.Invalid) {
		t.Errorf("Put with an invalid name: %v, want errs.Invalid", err)
	}
	if err := put("\xff", "s0", "x"); !errors.Is(err, errs.Invalid) {
		t.Errorf("Put with a principal that is not UTF-8: %v, want errs.Invalid", err)
	}

	// Remove returns a deletion (a nil Value) and makes room for another secret.
	change, err := v.Remove(vault.ID{Principal: "web", Name: "s1"})
	if _, known := saved[change.Name]; err != nil || !known || change.Value != nil {
		t.Errorf("Remove = %v, %v; want the deletion of a saved variable", change, err)
	}
	delete(saved, change.Name)
	if _, err := v.Remove(vault.ID{Principal: "web", Name: "s1"}); !errors.Is(err, errs.NotFound) {
		t.Errorf("second Remove: %v, want errs.NotFound", err)
	}
	if err := put("web", "more", "x"); err != nil {
		t.Errorf("Put after Remove: %v", err)
	}

	// Fail over: build a new vault from the saved variables alone.
	state := registry.NewState()
	for name, value := range saved {
		if err := state.Add(registry.Change{Name: name, Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	restored := vault.New(state.Secrets, nil)
	before, after := v.All(), restored.All()
	const want = perAccount + 2 // those of "web", plus one each of "" and "ann"
	if len(before) != want || len(after) != want {
		t.Fatalf("%d secrets before the failover and %d after it, want %d", len(before), len(after), want)
	}
	if before[0].GetPrincipal() != "" || before[1].GetPrincipal() != "ann" {
		t.Errorf("All is not sorted by principal: it starts with %v", before[:2])
	}
	if s := restored.Get(vault.ID{Principal: "web", Name: "s0"}); string(s.GetSealed()) != "new" {
		t.Errorf("restored secret is %v, want the replaced value", s)
	}
	if restored.Get(vault.ID{Principal: "web", Name: "s1"}) != nil {
		t.Error("a removed secret was restored")
	}
}

// TestSpace checks that a principal who takes all the space it can leaves some for another.
func TestSpace(t *testing.T) {
	v := vault.New(nil, ledger.NewPools(ledger.Settings{"secret_space.total": 1000}))
	put := func(principal string, n int) error {
		_, err := v.Put(&pb.Secret{Principal: principal, Name: fmt.Sprint("s", n), Sealed: make([]byte, 50)})
		return err
	}
	n := 0
	for put("greedy", n) == nil {
		n++
	}
	if err := put("modest", 0); err != nil || n != 15 {
		t.Errorf("after %d secrets of one principal, want 15, another gets %v", n, err)
	}
}

// TestPutAll checks that secrets which don't all fit change nothing, and use up none of the limit.
func TestPutAll(t *testing.T) {
	v := vault.New([]*pb.Secret{{Principal: "web", Name: "s0", Sealed: []byte("old")}}, nil)
	var all []*pb.Secret
	for i := range perAccount + 1 {
		all = append(all, &pb.Secret{Principal: "web", Name: fmt.Sprint("s", i), Sealed: []byte("new")})
	}
	changes, err := v.PutAll(all)
	if left := v.All(); !errors.Is(err, errs.Exhausted) || changes != nil || len(left) != 1 || string(left[0].GetSealed()) != "old" {
		t.Fatalf("got %d changes and %v; %d secrets are left", len(changes), err, len(left))
	}
	if changes, err := v.PutAll(all[:perAccount]); err != nil || len(changes) != perAccount {
		t.Errorf("got %d changes and %v", len(changes), err)
	}
}
