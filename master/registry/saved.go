package registry

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/wire/features"
)

// Saved remembers what the registry contains, so that a master writes only what has changed.
type Saved struct {
	// sums maps each variable's name to a hash of its value.
	sums map[string]uint64
	// unknown maps a variable's name to its unknown protobuf fields, which a newer master wrote.
	// They are appended to each new value so that they are not lost.
	unknown map[string][]byte
	// features names the extensions of the storage format that the registry uses during this term,
	// so that another release can tell whether it can read the registry. They are written with the
	// first changes, because those may already use them.
	features      *features.Set
	featuresSaved bool
}

// NewSaved returns a Saved for the registry contents s, which a new leader has just loaded. release
// is the leader's mezzo release.
func NewSaved(s *State, release string) *Saved {
	// Use this release's features. Also keep stored ones that it does not know, because their data is still there.
	used := features.Registry.Merge(features.Registry.Using(release), s.Features)
	saved := &Saved{sums: maps.Clone(s.Sums), unknown: maps.Clone(s.Unknown), features: used}
	if isCurrent(s.Features) {
		saved.RaiseRelease()
	}
	return saved
}

func isCurrent(s *features.Set) bool { return slices.Contains(s.GetRequired(), features.Cluster05) }

// IsCurrent reports whether a value of the variable FeaturesName says that the cluster is at this release.
func IsCurrent(value []byte) bool {
	var s features.Set
	return proto.Unmarshal(value, &s) == nil && isCurrent(&s)
}

// IsCurrent reports whether the cluster is at this release.
func (s *Saved) IsCurrent() bool { return isCurrent(s.features) }

// RaiseRelease makes the next Update store that the cluster is at this release. It must not be so yet.
func (s *Saved) RaiseRelease() {
	s.features.Required = append(s.features.Required, features.Cluster05)
	s.featuresSaved = false
}

// Features returns the features that the registry uses.
func (s *Saved) Features() *features.Set { return s.features }

// Update filters out the changes that would leave the registry as it is, and returns the rest. Saved
// treats them as written from then on, so the caller must write all of them or stop leading.
func (s *Saved) Update(changes []Change) []Change {
	if !s.featuresSaved {
		changes = slices.Insert(changes, 0, Features(s.features))
		s.featuresSaved = true
	}
	var needed []Change
	for _, c := range changes {
		before, exists := s.sums[c.Name]
		if c.Value == nil { // a deletion
			delete(s.sums, c.Name)
			delete(s.unknown, c.Name)
			if exists {
				needed = append(needed, c)
			}
			continue
		}
		c = s.WithUnknown(c)
		if sum := Sum(c.Value); !exists || sum != before {
			s.sums[c.Name] = sum
			needed = append(needed, c)
		}
	}
	return needed
}

// WithUnknown returns c with the variable's unknown fields appended. Appending encoded fields to a
// protobuf message adds them to the message.
func (s *Saved) WithUnknown(c Change) Change {
	if extra := s.unknown[c.Name]; len(extra) > 0 {
		c.Value = append(c.Value, extra...)
	}
	return c
}
