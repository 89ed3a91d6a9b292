package directory

// A restored State has the accounts that were removed or locked after the backup, and nothing tells them from the others. So a
// restore locks all accounts, until an admin has confirmed them. See docs/design/security.md#removed-accounts.

import (
	"errors"
	"slices"
	"time"
)

// ErrUnconfirmed is part of the refusal of an account that a restore has locked. Its tokens have not ended: they work again once an
// admin has confirmed the account.
var ErrUnconfirmed = errors.New("is locked since the masters were restored")

// Restore identifies a restore of the masters. The zero value stands for none.
type Restore struct {
	Time time.Time `json:"time"`
	// Paused is true until the pause after the restore ends. Unconfirmed admins may log in that long.
	Paused bool `json:"paused,omitempty"`
}

// AfterRestore locks the accounts after the restore at the given time, including the team members who use single sign-on.
// It changes nothing if that has been done. Tokens work again once their account is confirmed.
func AfterRestore(restored time.Time) Change {
	return func(s *State) error {
		if s.Restore.Time.Equal(restored) {
			return nil
		}
		s.Restore = Restore{Time: restored, Paused: true}
		for name, a := range s.Accounts {
			if !a.Locked && a.isInUse() && !isGroup(name) {
				a.Locked, a.Unconfirmed = true, true
				s.Accounts[name] = a
			}
		}
		return nil
	}
}

// EndPause records the end of the pause after a restore, and unlocks those of the named accounts that are unconfirmed.
func EndPause(confirmed ...string) Change {
	return func(s *State) error {
		s.Restore.Paused = false
		for _, name := range confirmed {
			s.confirm(name)
		}
		return nil
	}
}

// confirm lifts the lock that a restore has put on an account, if there is one.
func (s *State) confirm(name string) {
	if a := s.Accounts[name]; a.Unconfirmed {
		a.Locked, a.Unconfirmed = false, false
		s.Accounts[name] = a
	}
}

// Unconfirmed returns the names of the accounts that are locked since a restore, sorted.
func (v *View) Unconfirmed() (names []string) {
	for name, a := range v.Accounts {
		if a.Unconfirmed {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
