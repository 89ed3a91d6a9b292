package authority_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// TestRotation checks that masters and agents can connect during every step of a root rotation, even
// if either lags one step behind, and that old identities and join tokens stop working afterwards.
// Machines first learn to trust the new root (Introducing), and then get certificates from it
// (Renewing). Each connection is a real TLS handshake.
func TestRotation(t *testing.T) {
	now := time.Now()
	stable := newAuthority(t)
	introducing, err := stable.Rotate(now, 0 /* minimum duration of a step */, false /* skip silent machines */)
	if err != nil {
		t.Fatal(err)
	}
	renewing := introducing.Advance(now)
	done := renewing.Advance(now)
	steps := []*authority.Authority{stable, introducing, renewing, done}
	for i, want := range []authority.Step{authority.Stable, authority.Introducing, authority.Renewing, authority.Stable} {
		if steps[i].Step() != want || i > 0 && steps[i].Version() <= steps[i-1].Version() {
			t.Errorf("step %d is %s at version %d, want %s and an increasing version", i, steps[i].Step(), steps[i].Version(), want)
		}
	}
	// During step i, a machine is either still at step i-1 (index 0) or caught up (index 1).
	for i := 1; i < len(steps); i++ {
		var masters, agents []*authority.Identity
		for _, a := range steps[i-1 : i+1] {
			masters = append(masters, newIdentity(t, a, authority.Machine{Kind: authority.Master, ID: "m"}, now))
			agents = append(agents, newIdentity(t, a, authority.Machine{Kind: authority.Agent, ID: "a"}, now))
		}
		for m, master := range masters {
			for a, agent := range agents {
				server := authority.Server(func() *authority.Identity { return master })
				client := authority.Client(func() *authority.Identity { return agent }, authority.Master)
				if _, identified, err := connect(t, server, client); !identified || err != nil {
					t.Errorf("step %d, master at step %d, agent at step %d: identified %v, error %v", i, i-1+m, i-1+a, identified, err)
				}
			}
			// Behind tells the leader which machines to wait for, so it only matters during a rotation.
			rotating, wantBehind := steps[i].Step() != authority.Stable, m == 0
			if got := steps[i].Behind(master.Report()); rotating && got != wantBehind {
				t.Errorf("step %d: Behind(machine at step %d) = %v, want %v", i, i-1+m, got, wantBehind)
			}
		}
	}

	// After the rotation, certificates and join tokens of the old root are rejected.
	oldAgent := newIdentity(t, stable, authority.Machine{Kind: authority.Agent, ID: "a"}, now)
	newMaster := newIdentity(t, done, authority.Machine{Kind: authority.Master, ID: "m"}, now)
	// The agent trusts the new root, so that only the master can refuse the connection.
	if oldAgent, err = oldAgent.WithTrust(newMaster.Trust()); err != nil {
		t.Fatal(err)
	}
	server := authority.Server(func() *authority.Identity { return newMaster })
	_, _, err = connect(t, server, authority.Client(func() *authority.Identity { return oldAgent }, authority.Master))
	if err == nil {
		t.Error("an agent with a certificate of the old authority could connect")
	}
	if _, err := done.Admit(stable.Token(authority.Agent, tomorrow), time.Now()); !errors.Is(err, errs.Invalid) ||
		!strings.Contains(err.Error(), "mezzo token agent") {
		t.Errorf("join token from before the rotation: got %v, want errs.Invalid", err)
	}

	// During a rotation, Rotate succeeds only if it speeds that rotation up, here by skipping
	// machines that have stopped reporting.
	if _, err := introducing.Rotate(now, 0, false); !errors.Is(err, errs.Conflict) {
		t.Errorf("two rotations at once: got %v, want errs.Conflict", err)
	}
	if skipping, err := introducing.Rotate(now, 0, true); err != nil || !skipping.Skipping() || skipping.Step() != authority.Introducing {
		t.Errorf("Rotate did not enable skipping for the rotation in progress: %v", err)
	}
}

// TestRevoked checks that a revoked machine is rejected both as client and as server, and that it gets
// no new certificate.
func TestRevoked(t *testing.T) {
	now := time.Now()
	before := newAuthority(t)
	after, err := before.Revoke("stolen", now)
	if err != nil {
		t.Fatal(err)
	}
	// machine returns an identity issued before the revocation. All machines except the revoked one
	// then learn of the revocation.
	machine := func(k authority.Kind, id string) func() *authority.Identity {
		i := newIdentity(t, before, authority.Machine{Kind: k, ID: id}, now)
		if id != "stolen" {
			trust, err := after.Trust()
			if err == nil {
				i, err = i.WithTrust(trust)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		return func() *authority.Identity { return i }
	}
	for _, row := range []struct{ master, agent string }{{"m", "stolen"}, {"stolen", "a"}} {
		server := authority.Server(machine(authority.Master, row.master))
		_, identified, err := connect(t, server, authority.Client(machine(authority.Agent, row.agent), authority.Master))
		if err == nil {
			t.Errorf("master %s and agent %s: connected (identified %v), want an error", row.master, row.agent, identified)
		}
	}
	_, publicKey, err := authority.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	_, err = after.Sign(authority.Machine{Kind: authority.Agent, ID: "stolen"}, authority.Request{PublicKey: publicKey}, now)
	if !errors.Is(err, errs.Invalid) {
		t.Errorf("Sign for a revoked machine: got %v, want errs.Invalid", err)
	}
	if _, err := after.Revoke("stolen", now); !errors.Is(err, errs.Conflict) {
		t.Errorf("revoked twice: got %v, want errs.Conflict", err)
	}
}

// TestRevokedIsBounded checks that a full list drops its oldest entry only after that machine's certificate has expired (90 days).
func TestRevokedIsBounded(t *testing.T) {
	testenv.Costly(t)
	now := time.Now()
	a := newAuthority(t)
	var err error
	for i := range 10_000 { // the capacity of the list, maxRevoked
		if a, err = a.Revoke(fmt.Sprint("x", i), now); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.Revoke("y", now); !errors.Is(err, errs.Exhausted) {
		t.Errorf("Revoke with a full list: got %v, want errs.Exhausted", err)
	}
	if a, err = a.Revoke("y", now.Add(91*24*time.Hour)); err != nil || !a.Revoked("y") || a.Revoked("x0") {
		t.Errorf("Revoke did not replace the expired entry: %v", err)
	}
}
