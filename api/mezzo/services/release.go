package services

import (
	"strings"
	"time"
)

// KeptReleases is how many releases the masters keep for one project.
const KeptReleases = 10

// Superseded is the outcome of a release that the next one has taken over before it had a result.
const Superseded Outcome = "superseded"

// Source says which commit a submission was made from. The client reports it, and the masters only store it.
type Source struct {
	Commit string `json:"commit,omitempty"` // the full hash; empty if the files are in no Git checkout
	Dirty  bool   `json:"dirty,omitempty"`  // the checkout had uncommitted changes
}

// IsValid reports whether Commit is empty, or has the form of a hash. Only then may a client pass it to git.
func (s Source) IsValid() bool {
	isHash := (len(s.Commit) == 40 || len(s.Commit) == 64) && strings.Trim(s.Commit, "0123456789abcdef") == ""
	return s.Commit == "" || isHash
}

// Short returns a text such as "1b8004f" or "1b8004f+changes". It is empty without a commit.
func (s Source) Short() string {
	text := s.Commit[:min(len(s.Commit), 7)]
	if s.Dirty && text != "" {
		text += "+changes"
	}
	return text
}

// Releases has the kept releases of the selected projects, the newest first for each project.
type Releases struct {
	Unknown
	Releases []Release `json:"releases"`
	// NoTeam is set if the answer is about all teams because the caller is in none, and has named none.
	NoTeam bool `json:"no_team,omitempty"`
}

// Release is the state of a whole project after one submission that has changed it.
type Release struct {
	Scope             // without Service
	Number  uint64    `json:"number"`
	Created time.Time `json:"created"`
	User    string    `json:"user"` // the account that has submitted it
	Source  Source    `json:"source,omitzero"`
	Current bool      `json:"current,omitempty"` // the project has it now
	// Outcome is InProgress, Succeeded, Superseded, RolledBack or GaveUp. With the last two, the release has failed, and
	// no rollback returns to it.
	Outcome Outcome `json:"outcome"`
	// Failing is set if a service has failed, and the masters have yet to decide whether the release is rolled back.
	Failing bool `json:"failing,omitempty"`
	// Undone is set if the release has not failed, but a user has rolled the project back to before it. UndoneServices names the
	// first 20 services whose change a user has undone with a rollback of only that service.
	Undone         bool     `json:"undone,omitempty"`
	UndoneServices []string `json:"undone_services,omitempty"`
	// AcceptsMigrations is the field of that name in the submitted project.
	AcceptsMigrations bool `json:"accepts_migrations,omitempty"`
	// Changed has the names of the first 20 services that it has added, changed or removed. MoreChanged counts the others.
	Changed     []string `json:"changed,omitempty"`
	MoreChanged int      `json:"more_changed,omitempty"`
	// RolledBack is when a user last returned to this release, and RolledBackBy is that user's account.
	RolledBack   time.Time       `json:"rolled_back,omitzero"`
	RolledBackBy string          `json:"rolled_back_by,omitempty"`
	Failure      *ReleaseFailure `json:"failure,omitempty"` // set if it has failed
}

// ReleaseFailure says why a release has failed, and what has become of the project.
type ReleaseFailure struct {
	Time    time.Time `json:"time"`
	Service string    `json:"service"`        // the first one that has failed
	Cause   string    `json:"cause"`          // how it has failed
	Task    string    `json:"task,omitempty"` // the ID of its last task that has ended, if there is one
	// Brief is like Cause, but quotes nothing that a task has printed.
	Brief string `json:"brief,omitempty"`
	// WentBackTo is the release to which the project has returned by itself. If it is 0, Stays says why it has not.
	WentBackTo uint64 `json:"went_back_to,omitempty"`
	Stays      string `json:"stays,omitempty"`
	// Running says what runs now, and Next what a person can do. They are set only until the next release or rollback.
	Running string `json:"running,omitempty"`
	Next    string `json:"next,omitempty"`
}
