// Package features lets neighbouring releases of mezzo read each other's files and
// talk to each other. A file, or a peer at the start of a conversation, has a Set: the
// names of the features that it uses. A program refuses a file or peer only if the Set
// requires a feature that the program does not know. The package is pure.
//
//	set := features.AgentFiles.Using(release, "reservations") // written beside the data
//	err := features.AgentFiles.Check(set, where, fix)         // before anything is read or changed
//
// To add a feature, add a line to one of the tables below. It is Required if a program
// that ignores it would do harm. The release that adds a required feature can only read
// it; the next release begins to use it. docs/design/010-versions.md says why.
package features

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/internal/errs"
)

// Feature is a part of a format that only some files or conversations use.
type Feature struct {
	Name string
	// Required is true if a program that does not know the feature must not touch data
	// that use it.
	Required bool
	// First is true if the feature is older than Sets. Programs that know no Sets
	// know this feature.
	First bool
}

// Format is one kind of file or conversation, with all its features that this release
// knows. It is immutable.
type Format struct{ known []Feature }

// The formats. Each feature of a file is explained where the file is written.
var (
	// AgentFiles is an agent's work_dir/meta: tasks.db and identity.json.
	AgentFiles = newFormat(
		Feature{Name: "reservations", Required: true, First: true},      // dynamic reservations and persistent volumes
		Feature{Name: "executors", Required: true, First: true},         // custom executors, and those of task groups
		Feature{Name: "nested-containers", Required: true, First: true}, // containers launched through the agent's API
		Feature{Name: "operations", First: true},                        // operation statuses that wait for an acknowledgement
	)
	// Registry is the masters' registry, in the replicated log.
	Registry = newFormat()
	// Log is the directory of a replica of the replicated log.
	Log = newFormat()
	// Replicas is the conversation between replicas of the log.
	Replicas = newFormat()
	// Link is the conversation between an agent and the master.
	Link = newFormat(
		Feature{Name: History}, // HistoryQuery and its answer
		Feature{Name: Secrets}, // RunTask.secrets and RunTaskGroup.secrets
	)
)

// History is a feature of Link: the agent answers queries for ended tasks.
const History = "history"

// Secrets is a feature of Link: the agent gives tasks the secrets that came with them.
const Secrets = "secrets"

// Understands reports whether the peer that sent s knows a feature. If it does not, it
// must not be sent messages that belong to the feature.
func (s *Set) Understands(feature string) bool { return slices.Contains(s.GetUnderstood(), feature) }

// pretend makes this program behave like one of another release, for tests of upgrades.
// Only the linker sets it (-X mezzo/api/features.pretend=…):
//
//	before  a release older than Sets: writes, sends and checks none
//	next    the next release: knows the features in future, and uses the optional one
//	later   the release after that: uses both
var pretend string

// future has the features that only the pretended releases "next" and "later" know.
var future = []Feature{{Name: "pretended-optional"}, {Name: "pretended-required", Required: true}}

func newFormat(known ...Feature) *Format {
	if pretend == "next" || pretend == "later" {
		known = append(known, future...)
	}
	return &Format{known}
}

// Using returns the Set to store with data that use these features. Each must be in the
// table of the format. The Set is nil if this program pretends to be older than Sets.
func (f *Format) Using(release string, names ...string) *Set {
	if pretend == "before" {
		return nil
	}
	if pretend == "next" || pretend == "later" {
		names = append(slices.Clone(names), future[0].Name)
	}
	if pretend == "later" {
		names = append(names, future[1].Name)
	}
	s := &Set{Release: release}
	for _, known := range f.known {
		switch {
		case !slices.Contains(names, known.Name):
		case known.Required:
			s.Required = append(s.Required, known.Name)
		default:
			s.Optional = append(s.Optional, known.Name)
		}
	}
	return s
}

// Speaking returns the Set to send at the start of a conversation that uses these
// features. The Set also lists all features that this release understands.
func (f *Format) Speaking(release string, names ...string) *Set {
	s := f.Using(release, names...)
	if s != nil {
		for _, known := range f.known {
			s.Understood = append(s.Understood, known.Name)
		}
	}
	return s
}

// Check returns an error if s requires a feature that this release does not know.
// The text of the error begins with where, which names the file or the peer that s came
// from, and ends with fix, which tells people what to do.
//
// Errors: errs.Unsupported.
func (f *Format) Check(s *Set, where, fix string) error {
	unknown := f.unknown(s.GetRequired())
	if len(unknown) == 0 || pretend == "before" {
		return nil
	}
	more := ""
	if len(unknown) > maxNamed {
		more = fmt.Sprintf(" and %d more", len(unknown)-maxNamed)
		unknown = unknown[:maxNamed]
	}
	for i, name := range unknown {
		unknown[i] = fmt.Sprintf("%.*q", maxName, name)
	}
	return fmt.Errorf("%s requires the feature %s%s of %.*q, which this release does not know: %s: %w",
		where, strings.Join(unknown, ", "), more, maxName, s.GetRelease(), fix, errs.Unsupported)
}

// A Set may come from a hostile client. So an error repeats only some of its names, and
// only the beginning of each.
const (
	maxNamed = 5
	maxName  = 100 // bytes
)

// unknown returns the names of features that this release does not know.
func (f *Format) unknown(names []string) (unknown []string) {
	for _, name := range names {
		if !slices.ContainsFunc(f.known, func(k Feature) bool { return k.Name == name }) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

// Merge adds features to s, the new Set of a file, and returns it. before is the Set that
// the file had until now. Its features that this release does not know are added, because
// the file still has the data that use them.
func (f *Format) Merge(s, before *Set) *Set {
	if s != nil {
		s.Required = append(s.Required, f.unknown(before.GetRequired())...)
		s.Optional = append(s.Optional, f.unknown(before.GetOptional())...)
	}
	return s
}

// Barred returns the required features of s that are newer than Sets. A program that
// knows no Sets would ignore these features, and do harm. So a file that uses one needs
// another mark, which stops such programs too.
func (f *Format) Barred(s *Set) (barred []string) {
	for _, name := range s.GetRequired() {
		if !slices.ContainsFunc(f.known, func(k Feature) bool { return k.Name == name && k.First }) {
			barred = append(barred, name)
		}
	}
	return barred
}
