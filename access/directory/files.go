package directory

// This file merges the masters' --credentials and --acls into the State.
//
// No file can be the truth: each master has its own copy, a replacement has none or an old one, and
// commands change the same logins. So the State remembers what each master's files contained, and
// applies only the difference, as a version control system merges a branch:
//
//	h1 reported   h1 reports    effect
//	nothing yet   ann, bob      adds those that the cluster has never known
//	ann, bob      ann           removes bob
//	ann           ann, changed  changes what differs, unless another master has reported the same edit

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"mezzo/api/mezzo/audit"
)

// Files describes the files of one master.
type Files struct {
	// LoginsSum identifies the text of the credentials file. It is empty if the master has no such
	// file, which removes no login.
	LoginsSum string `json:"logins_sum,omitempty"`
	// Logins are the entries of that file. Every master computes the same hash for the same entry.
	Logins   map[string]Login `json:"logins,omitempty"`
	RulesSum string           `json:"rules_sum,omitempty"` // the result of SumRules
	Version  uint64           `json:"version,omitempty"`   // of the State that recorded this; 0 in a report
}

// maxMasters is how many masters' files a State remembers. It forgets those that reported longest ago.
const maxMasters = 16

// SumRules identifies the text of --acls. It returns "" for no rules.
func SumRules(text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
}

// Knows reports whether a master has reported the files with these sums, so that Import would change nothing.
func (s *State) Knows(master, loginsSum, rulesSum string) bool {
	f, known := s.Files[master]
	return known && f.RulesSum == rulesSum && (loginsSum == "" || loginsSum == f.LoginsSum)
}

// Notes describes the result of an Import.
type Notes struct {
	Changed []audit.Action
	Ignored []string // sentences for the log
}

// Import merges the files of a master, and overwrites notes. rules is the valid text of its --acls, or "".
func Import(master string, f Files, rules string, notes *Notes) Change {
	return func(s *State) error {
		*notes = Notes{}
		before, reported := s.Files[master]
		f.RulesSum = SumRules(rules)
		if s.Knows(master, f.LoginsSum, f.RulesSum) {
			return nil
		}
		if f.LoginsSum == "" {
			f.LoginsSum, f.Logins = before.LoginsSum, before.Logins
		}
		s.importLogins(before, f, notes)
		switch edited := reported && before.RulesSum != f.RulesSum; {
		case rules == s.fileRules():
		case edited || s.FileRules == nil:
			s.FileRules = &rules
			notes.Changed = append(notes.Changed, audit.Do("replace", "rule", "").With("file", "--acls"))
		case !reported && rules != "":
			notes.Ignored = append(notes.Ignored, "--acls of a new master differs from the cluster's; edit the file to apply it")
		}
		f.Version = s.Version
		s.Files[master] = f
		if len(s.Files) > maxMasters {
			byAge := func(a, b string) int { return cmp.Compare(s.Files[a].Version, s.Files[b].Version) }
			delete(s.Files, slices.MinFunc(slices.Collect(maps.Keys(s.Files)), byAge))
		}
		return nil
	}
}

// importLogins applies the difference between two versions of one master's credentials file.
func (s *State) importLogins(before, after Files, notes *Notes) {
	for _, name := range slices.Sorted(maps.Keys(before.Logins)) {
		if _, kept := after.Logins[name]; !kept && s.Accounts[name].Imported != nil {
			s.remove(name, File)
			notes.Changed = append(notes.Changed, audit.Do("remove", "account", name))
		}
	}
	isFirstFile := before.LoginsSum == "" // it may be a copy of any age
	for _, name := range slices.Sorted(maps.Keys(after.Logins)) {
		entry := after.Logins[name]
		old, listed := before.Logins[name]
		a, known := s.Accounts[name]
		switch {
		case listed && old == entry, a.Imported != nil && *a.Imported == entry:
		case a.Removed == Command, a.Removed == File && (isFirstFile || listed):
			notes.Ignored = append(notes.Ignored, "the account "+name+" was removed; `mezzo user add --reuse` adds it again")
		case a.Login == nil:
			s.noteNewHolder(name)
			a = Account{Login: &entry, Imported: &entry, Locked: a.lockOutlastsLogin(name), Teams: s.FirstTeams(entry.Level)}
			s.Accounts[name] = a
			if known {
				s.put(name, a)
			}
			notes.Changed = append(notes.Changed, audit.Do("add", "account", name))
		case a.Imported == nil || !listed:
			notes.Ignored = append(notes.Ignored, "the cluster has another account "+name+"; change it with `mezzo user`")
		default:
			s.importEdit(name, old, entry)
			notes.Changed = append(notes.Changed, audit.Do("set", "account", name))
		}
	}
}

// importEdit applies the fields that differ between two versions of an entry, unless another master
// has reported them already. So a new level in the file does not undo `mezzo user passwd`.
func (s *State) importEdit(name string, old, entry Login) {
	imported := *s.Accounts[name].Imported
	_ = s.edit(name, func(l *Login) { // the login exists
		merge(&l.Hash, &imported.Hash, old.Hash, entry.Hash)
		merge(&l.Level, &imported.Level, old.Level, entry.Level)
		merge(&l.Certificate, &imported.Certificate, old.Certificate, entry.Certificate)
	})
	a := s.Accounts[name]
	a.Imported = &imported
	s.Accounts[name] = a
}

func merge[T comparable](current, imported *T, old, edited T) {
	if edited != old && edited != *imported {
		*current = edited
		*imported = edited
	}
}
