// Package features lets adjacent releases of mezzo read each other's files and talk to each other.
// Every file stores a Set, which names the features that it uses, and peers exchange Sets when they
// connect. A program rejects a file or peer only if its Set requires a feature that the program does
// not know. The package is pure (no I/O, clock or randomness).
//
//	set := features.AgentFiles.Using(release)         // stored with the data
//	err := features.AgentFiles.Check(set, source, advice) // before anything is read or changed
//
// To add a feature, add it to one of the formats below. Mark it Required if an earlier release that
// ignores it would do harm. See docs/operation/upgrades.md for what an operator sees.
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
}

// Format is a file format or protocol, with all of its features that this release knows. It is
// immutable.
type Format struct{ known []Feature }

// UpdateRecords is in use while an agent's checkpoint has a long queue of unacknowledged updates, each in a record of its
// own. An agent that ignored those records would lose the updates.
const UpdateRecords = "update-records"

// The marks of releases. Release05 marks the files that release 0.5.0 has used, so that 0.4.0 refuses them: an agent's files, a replica's
// log directory, and the registry in a backup. Each daemon marks only its own files. The mark never enters the replicated log of a running
// cluster or a handshake, so the machines that still run 0.4.0 keep working during a rolling upgrade, and can still lead.
// The same files keep Release04. This release accepts and removes Release03.
const (
	Release03 = "release-0.3"
	Release04 = "release-0.4"
	Release05 = "release-0.5"
)

// Cluster05 is the cluster's release. The registry requires it once all masters and agents run 0.5.0, and for good. So no older master
// leads after that. See package master/upgrade.
const Cluster05 = "cluster-0.5"

// The formats.
var (
	// AgentFiles is an agent's work_dir/meta: tasks.db and identity.json.
	AgentFiles = newFormat(Feature{Name: UpdateRecords, Required: true}, Feature{Name: Release03, Required: true},
		Feature{Name: Release04, Required: true}, Feature{Name: Release05, Required: true})
	// Registry is the masters' registry, in the replicated log and in backups.
	Registry = newFormat(Feature{Name: Release03, Required: true}, Feature{Name: Release04, Required: true},
		Feature{Name: Release05, Required: true}, Feature{Name: Cluster05, Required: true})
	// Services is the state of one tenant's services, in the replicated log. Its features are only read, because every peer knows them.
	Services = newFormat(Feature{Name: "volume-aliases", Required: true}, Feature{Name: "host-names", Required: true},
		Feature{Name: "array-ranges", Required: true}, Feature{Name: "directories", Required: true})
	// Log is the directory of a replica of the replicated log.
	Log = newFormat(Feature{Name: Release03, Required: true}, Feature{Name: Release04, Required: true},
		Feature{Name: Release05, Required: true})
	// Replicas is the protocol between replicas of the log.
	Replicas = newFormat()
	// Link is the protocol between an agent and the master.
	Link = newFormat()
)

// Understands reports whether the peer that sent s knows a feature. If it does not, it
// must not be sent messages that belong to the feature.
func (s *Set) Understands(feature string) bool { return slices.Contains(s.GetUnderstood(), feature) }

// pretend makes this program behave like one of another release, for tests of upgrades.
// Only the linker sets it (-X mezzo/api/wire/features.pretend=…):
//
//	next   the next release: knows the two future features below, and uses the optional one
//	later  the release after that: uses both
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
// table of the format.
func (f *Format) Using(release string, names ...string) *Set {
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
	for _, known := range f.known {
		s.Understood = append(s.Understood, known.Name)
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
	if len(unknown) == 0 {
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
	s.Required = append(s.Required, f.unknown(previous.GetRequired())...)
	s.Optional = append(s.Optional, f.unknown(previous.GetOptional())...)
	return s
}
