// Package features lets adjacent releases of mezzo read each other's files and talk to each other.
// Every file stores a Set, which names the features that it uses, and peers exchange Sets when they
// connect. A program rejects a file or peer only if its Set requires a feature that the program does
// not know. The package is pure (no I/O, clock or randomness).
//
//	set := features.AgentFiles.Using(release, "reservations") // stored with the data
//	err := features.AgentFiles.Check(set, source, advice)     // before anything is read or changed
//
// To add a feature, add a line to one of the tables below. Mark it Required if a program that
// ignores it would do harm. The release that introduces a required feature may only read it; the
// next release starts to use it. See docs/design/010-versions.md for the reasons.
//
//mezzo:pure package
package features

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
)

// Feature is a part of a format that only some files or connections use.
type Feature struct {
	Name string
	// Required is true if a program that does not know the feature must not touch data
	// that use it.
	Required bool
	// First is true if the feature predates feature Sets, so that even releases that don't check
	// Sets support it.
	First bool
}

// Format is a file format or protocol, with all of its features that this release knows. It is
// immutable.
type Format struct{ known []Feature }

// The formats. Each feature of a file is explained where the file is written.
var (
	// AgentFiles is an agent's work_dir/meta: tasks.db and identity.json.
	AgentFiles = newFormat(
		Feature{Name: "reservations", Required: true, First: true},      // dynamic reservations and persistent volumes
		Feature{Name: "executors", Required: true, First: true},         // custom executors, and those of task groups
		Feature{Name: "nested-containers", Required: true, First: true}, // containers launched through the agent's API
		Feature{Name: "operations", First: true},                        // operation statuses that wait for an acknowledgement
		Feature{Name: "unwiped-volumes", Required: true},                // new volumes that still have a destroyed volume's data
		Feature{Name: "task-networks", Required: true},                  // live tasks that have a network of their own
	)
	// Registry is the masters' registry, in the replicated log.
	Registry = newFormat()
	// Services is the state of one tenant's services, in the replicated log.
	Services = newFormat(
		Feature{Name: Adopted, Required: true}, // only a restore sets it, which earlier releases lack
	)
	// Log is the directory of a replica of the replicated log.
	Log = newFormat()
	// Replicas is the protocol between replicas of the log.
	Replicas = newFormat(
		Feature{Name: Doubt}, // Message.doubt
	)
	// Link is the protocol between an agent and the master.
	Link = newFormat(
		Feature{Name: History},    // HistoryQuery and its answer
		Feature{Name: Heartbeats}, // the message Heartbeat
		Feature{Name: Secrets},    // RunTask.secrets and RunTaskGroup.secrets
		Feature{Name: Conditions}, // the message Conditions
		Feature{Name: Access},     // the message Access
		Feature{Name: Grants},     // RunTask.grant and RunTaskGroup.grant
		Feature{Name: Proofs},     // RunTask.proofs, RunTaskGroup.proofs and Hello.proofs
		Feature{Name: Routes},     // FromMaster.routes, FromAgent.routes and Hello.routes
		Feature{Name: Preemption}, // ShutdownExecutor.preempted and max_grace_nanos
	)
)

// Adopted is a feature of Services: the records are older than some tasks, which the tenant keeps.
const Adopted = "adopted-tasks"

// Doubt is a feature of Replicas: a candidate does not rely on a voter that may have lost entries.
const Doubt = "doubt"

// Access is a feature of Link: the master sends the cluster's logins and rules, and the agent enforces them.
const Access = "access"

// History is a feature of Link: the agent answers queries for ended tasks.
const History = "history"

// Heartbeats is a feature of Link: the master sends heartbeats on a quiet stream.
const Heartbeats = "heartbeats"

// Secrets is a feature of Link: the agent gives tasks the secrets that came with them.
const Secrets = "secrets"

// Proofs is a feature of Link: the agent saves the proofs of its launches, and returns them in each Hello.
const Proofs = "proofs"

// Conditions is a feature of Link: the master does not offer an agent that reports a condition.
const Conditions = "conditions"

// Grants is a feature of Link: the agent compares each container with the grant of its launch.
const Grants = "grants"

// Routes is a feature of Link: the master hands out subnets, and keeps the agent's view of the cluster network current.
const Routes = "routes"

// Preemption is a feature of Link: the master can limit the time that an executor gets to exit.
const Preemption = "preemption"

// Understands reports whether the peer that sent s knows a feature. If it does not, it
// must not be sent messages that belong to the feature.
func (s *Set) Understands(feature string) bool { return slices.Contains(s.GetUnderstood(), feature) }

// pretend makes this program behave like one of another release, for tests of upgrades.
// Only the linker sets it (-X mezzo/api/features.pretend=…):
//
//	before  a release older than Sets: writes, sends and checks none
//	next    the next release: knows the two future features below, and uses the optional one
//	later   the release after that: uses both
var pretend string

// The features that only the pretended releases "next" and "later" know.
var (
	futureOptional = Feature{Name: "pretended-optional"}
	futureRequired = Feature{Name: "pretended-required", Required: true}
)

func newFormat(known ...Feature) *Format {
	if pretend == "next" || pretend == "later" {
		known = append(known, futureOptional, futureRequired)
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
		names = append(slices.Clone(names), futureOptional.Name)
	}
	if pretend == "later" {
		names = append(names, futureRequired.Name)
	}
	s := &Set{Release: release}
	for _, known := range f.known {
		switch {
		case !slices.Contains(names, known.Name): // not in use
		case known.Required:
			s.Required = append(s.Required, known.Name)
		default:
			s.Optional = append(s.Optional, known.Name)
		}
	}
	return s
}

// Handshake returns the Set to send when opening a connection that uses the named features. Unlike
// Using, it also lists all features that this release understands.
func (f *Format) Handshake(release string, names ...string) *Set {
	s := f.Using(release, names...)
	if s != nil {
		for _, known := range f.known {
			s.Understood = append(s.Understood, known.Name)
		}
	}
	return s
}

// Check returns an error if s requires a feature that this release does not know. The other two
// arguments go into the error text: source names the file or peer that s came from, and advice tells
// people what to do.
//
// Errors: errs.Unsupported.
func (f *Format) Check(s *Set, source, advice string) error {
	unknown := f.unknown(s.GetRequired())
	if len(unknown) == 0 || pretend == "before" {
		return nil
	}
	more := ""
	if len(unknown) > maxNamesInError {
		more = fmt.Sprintf(" and %d more", len(unknown)-maxNamesInError)
		unknown = unknown[:maxNamesInError]
	}
	for i, name := range unknown {
		unknown[i] = fmt.Sprintf("%.*q", maxNameLen, name)
	}
	return fmt.Errorf("%s requires the feature %s%s of %.*q, which this release does not know: %s: %w",
		source, strings.Join(unknown, ", "), more, maxNameLen, s.GetRelease(), advice, errs.Unsupported)
}

// A Set may come from a hostile client, so error messages limit the number and the length of
// the names that they quote.
const (
	maxNamesInError = 5
	maxNameLen      = 100 // in runes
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

// Merge is for rewriting a file's Set. It copies the features that this release does not know from
// the previous Set to the new one, s, because the file still contains their data. It returns s.
func (f *Format) Merge(s, previous *Set) *Set {
	if s != nil {
		s.Required = append(s.Required, f.unknown(previous.GetRequired())...)
		s.Optional = append(s.Optional, f.unknown(previous.GetOptional())...)
	}
	return s
}

// NeedBarrier returns the required features of s that were introduced after feature Sets. A release that
// predates Sets would ignore these features and do harm. If the result is not empty, the caller must
// therefore lock such releases out by other means, such as a new format version.
func (f *Format) NeedBarrier(s *Set) (names []string) {
	for _, name := range s.GetRequired() {
		if !slices.ContainsFunc(f.known, func(k Feature) bool { return k.Name == name && k.First }) {
			names = append(names, name)
		}
	}
	return names
}
