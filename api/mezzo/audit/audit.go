// Package audit has the entries of the audit trail, which say who did what to which object, and the API that lists them.
// docs/design/security.md#the-audit-trail gives the reasons.
package audit

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"mezzo/api/readable"
)

const (
	// Path lists entries. Its answer is a Page.
	Path = "/audit"
	// ReportPath takes a Report from a master or an agent.
	ReportPath = "/audit-report"
)

// Action says what a caller did, or tried to do. It never contains a secret, or the arguments of a program.
type Action struct {
	Team    string            `json:"team"`              // the team that owns the object; empty if none does
	Verb    string            `json:"verb"`              // such as "set", "rollback", "exec" or "login"
	Kind    string            `json:"kind"`              // of the object, such as "quota", "project", "service" or "account"
	Object  string            `json:"object"`            // its name, such as "shop/db"; empty if the cluster has only one
	Details map[string]string `json:"details,omitempty"` // depend on the verb, such as the values of a quota
}

// Do returns an Action without a team and without details.
func Do(verb, kind, object string) Action { return Action{Verb: verb, Kind: kind, Object: object} }

// In returns a with a team.
func (a Action) In(team string) Action {
	a.Team = team
	return a
}

// With returns a with one more detail. It leaves out a zero value and an empty list. To keep a 0 or false, pass a pointer to it.
func (a Action) With(key string, value any) Action {
	if list, ok := value.([]string); ok {
		value = strings.Join(list, ",")
	}
	v := reflect.ValueOf(value)
	if !v.IsValid() || v.IsZero() {
		return a
	}
	details := map[string]string{key: fmt.Sprint(reflect.Indirect(v).Interface())}
	maps.Insert(details, maps.All(a.Details))
	a.Details = details
	return a
}

// DetailsText returns the details as KEY=VALUE words in the order of their keys. It quotes what could pass for another word.
func (a Action) DetailsText() string {
	var words []string
	for _, key := range slices.Sorted(maps.Keys(a.Details)) {
		words = append(words, Word(key)+"="+Word(a.Details[key]))
	}
	return strings.Join(words, " ")
}

// Word returns text as it is if it is one word of printable ASCII, and otherwise in quotes, with escapes.
func Word(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }) {
		return fmt.Sprintf("%q", text)
	}
	return text
}

// Outcome says how an Action has ended.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"      // the change was made, or the login has succeeded
	Allowed Outcome = "allowed" // the entry was written before the work began, as for a command in a container
	Denied  Outcome = "denied"  // the caller lacks a login or a permission
	Failed  Outcome = "failed"  // the credentials of a login were wrong
)

// The accounts of callers without a known name. No account can have such a name.
const (
	Anonymous      = "(anonymous)"
	UnknownAccount = "(unknown)" // a failed login has named no existing account; its text may have been a password
)

// Entry is one event in the trail.
type Entry struct {
	ID      string    `json:"id"`      // random; the line in the daemon's log has it too
	Time    time.Time `json:"time"`    // by the clock of Machine
	Account string    `json:"account"` // who did it; for a failed login, the account that was tried
	From    string    `json:"from"`    // the client's IP address, or "local" for a machine's own socket
	Machine string    `json:"machine"` // the master or agent that has handled the request
	// MachineID is the ID in the certificate with which Machine has reported the entry; empty for the leader's own entries.
	MachineID string `json:"machine_id,omitempty"`
	Action
	Outcome Outcome `json:"outcome"`
	Reason  string  `json:"reason,omitempty"` // why it was denied, or has failed
}

// Compare orders entries by time, and those of the same time by ID.
func Compare(a, b Entry) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID)) }

// The limits of an Entry.
const (
	maxWordBytes, maxNameBytes, maxTextBytes = 64, 300, 1000
	maxDetails, maxDetailsBytes              = 16, 2000
)

// Bounded returns e with texts of limited length, in valid UTF-8.
func (e Entry) Bounded() Entry {
	cut := func(text string, maxBytes int) string { return strings.ToValidUTF8(readable.Cut(text, maxBytes), "?") }
	for _, word := range []*string{&e.ID, &e.MachineID, &e.From, &e.Team, &e.Verb, &e.Kind, (*string)(&e.Outcome)} {
		*word = cut(*word, maxWordBytes)
	}
	for _, name := range []*string{&e.Account, &e.Machine, &e.Object} {
		*name = cut(*name, maxNameBytes)
	}
	e.Reason = cut(e.Reason, maxTextBytes)
	if len(e.Details) == 0 {
		return e
	}
	// The shortest values come first, so that a long one can't hide the others.
	keys := slices.SortedFunc(maps.Keys(e.Details), func(a, b string) int {
		return cmp.Or(len(e.Details[a])-len(e.Details[b]), cmp.Compare(a, b))
	})
	details, left := map[string]string{}, maxDetailsBytes
	for _, key := range keys[:min(len(keys), maxDetails)] {
		value := cut(e.Details[key], max(min(left, maxTextBytes), maxWordBytes))
		details[cut(key, maxWordBytes)] = value
		left -= len(value)
	}
	e.Details = details
	return e
}

// Class groups the entries that compete for space. Each account has a separate share for each class.
type Class string

// The classes.
const (
	Changes      Class = "changes"       // all that no other class has
	Jobs         Class = "jobs"          // changes of jobs and pods
	Logins       Class = "logins"        // those that have succeeded, and logouts
	AgentCalls   Class = "agent calls"   // such as exec and cp
	Frequent     Class = "frequent"      // calls that programs make for each task; their callers don't wait for the trail
	Refusals     Class = "refusals"      // requests that were denied
	FailedLogins Class = "failed logins" // logins with wrong credentials
)

// IsRefusal reports whether the class has requests that changed nothing. Anybody can cause those.
func (c Class) IsRefusal() bool { return c == Refusals || c == FailedLogins }

// Share names the space in which an entry is stored. New entries displace the oldest ones of their own share.
type Share struct {
	Owner string `json:"owner"` // an account, or "containers of PRINCIPAL"
	Class Class  `json:"class"`
}

// Record is an entry with its share.
type Record struct {
	Share Share `json:"share"`
	Entry Entry `json:"entry"`
}

// Report is the body of a POST to ReportPath. The leader answers once the records are in the replicated log.
type Report struct {
	Records []Record `json:"records"`
}

// MaxReportRecords and MaxReportBytes limit a Report.
const MaxReportRecords, MaxReportBytes = 128, 4 << 20

// MaxPageEntries limits the entries of a Page.
const MaxPageEntries = 10_000

// Page is the answer of Path: the newest entries that match a query.
type Page struct {
	Entries []Entry `json:"entries"`        // the oldest first
	Next    string  `json:"next,omitempty"` // the parameter before for the older entries; empty if there are none
	Gaps    []Gap   `json:"gaps,omitempty"` // entries that might have matched, but were removed
	// Notes says which other entries the trail lacks, such as those of agents with an earlier release.
	Notes []string `json:"notes,omitempty"`
}

// Gap says that a share has lost its oldest entries to newer ones.
type Gap struct {
	Share
	Until time.Time `json:"until"` // the time of the newest entry that was removed
}
