package store

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/api/errs"
)

func member(name string) directory.Change {
	return directory.All(directory.Add(name, directory.Login{Level: access.Member}), directory.Join("default", name))
}

func mustChange(t *testing.T, st *Store, changes ...directory.Change) {
	t.Helper()
	if err := st.change(t.Context(), directory.All(changes...)); err != nil {
		t.Fatal(err)
	}
}

// TestRestoreLocksAccounts checks who can log in during the pause after a restore, and after it.
func TestRestoreLocksAccounts(t *testing.T) {
	log := &fakeLog{leader: "self"}
	before, stop := start(t, t.TempDir(), log)
	admin := directory.Login{Level: access.Admin}
	mustChange(t, before, member("bob"), member("cat"), member("dan"), directory.SetLocked("dan", true), directory.Add("adm", admin),
		directory.Add("fired", admin), directory.Join("default", "eve@example.org"))
	stop()
	restored := time.Unix(1000, 0)
	open := func() *Store {
		st, err := Open(Config{Dir: t.TempDir(), Log: quiet, Audit: quiet, Restored: func() time.Time { return restored }}, log)
		if err != nil {
			t.Fatal(err)
		}
		st.Refresh()
		st.setReady()
		return st
	}
	log.leader = "other:5050"
	if err := open().Await(t.Context()); !errors.Is(err, errs.Unavailable) {
		t.Errorf("a follower lets logins pass before the leader has locked the accounts: %v", err)
	}
	log.leader = "self"
	st := open()
	expect := func(want ...string) {
		t.Helper()
		if err := st.Await(t.Context()); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, name := range []string{"adm", "bob", "cat", "dan", "eve@example.org", "fired", "root"} {
			a := before.View().Accounts[name] // a token from before the restore
			if st.View().Check(access.Caller{Principal: name, Level: a.Level, Generation: a.Generation, Local: name == "root"}) == nil {
				got = append(got, name)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q can log in, want %q", got, want)
		}
	}
	expect("adm", "fired", "root")
	if err := st.View().Check(access.Caller{Principal: "ann", Level: access.Framework}); !errors.Is(err, errs.Unavailable) {
		t.Errorf("a framework gets %v, and would not try again", err)
	}
	// With 401, the command would advise a login that fails, and take a logout for done although the token works again later.
	if got := enter(newGuard(t, st, ""), "bob", ""); got != http.StatusForbidden {
		t.Errorf("the token of an unconfirmed account gets the status %d, want 403", got)
	}
	mustChange(t, st, directory.SetLocked("cat", false))
	expect("adm", "cat", "fired", "root")
	mustChange(t, st, directory.EndPause("adm"))
	expect("adm", "cat", "root")

	mustChange(t, st, directory.Remove("bob"), directory.SetLocked("fired", true))
	if got := st.View().Unconfirmed(); !slices.Equal(got, []string{"ann", "eve@example.org"}) {
		t.Errorf("the unconfirmed accounts are %q", got)
	}
	mustChange(t, st, directory.EndPause("bob", "dan", "eve@example.org", "fired"), member("bob"))
	expect("adm", "cat", "eve@example.org", "root")
	if st.View().Accounts["bob"].Locked {
		t.Error("a new account has inherited the lock of the restore")
	}
	restored = restored.Add(time.Hour)
	expect("adm", "root")
}

// TestSignOnNeedsConsentToRemovedName checks that a person does not get what a removed account with that address has left behind.
func TestSignOnNeedsConsentToRemovedName(t *testing.T) {
	const name = "ci@example.org"
	st := startWith(t, member(name), directory.Remove(name), member("new@example.org"), directory.Remove("new@example.org"))
	g, person := newGuard(t, st, ""), access.Caller{Principal: name, Level: access.Member}
	if _, err := g.Admit(t.Context(), person); err == nil || !strings.Contains(err.Error(), "mezzo user unlock") {
		t.Errorf("got %v, want a refusal with the next step", err)
	}
	mustChange(t, st, directory.SetLocked(name, false), member("new@example.org"))
	if _, err := g.Admit(t.Context(), person); err != nil {
		t.Errorf("after the unlock: %v", err)
	}
	if st.View().Accounts["new@example.org"].Locked {
		t.Error("a local account that reuses such a name is locked")
	}
}
