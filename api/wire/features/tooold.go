package features

import (
	"fmt"
	"strings"

	"mezzo/api/errs"
)

// IsBefore05 reports whether a release, as Set.Release names it, lacks the features of 0.5.0; see package master/upgrade.
//
//mezzo:readstext because the name of its release is all that a peer sends about its age
func IsBefore05(release string) bool {
	return isTooOld(release) || strings.HasPrefix(release, "mezzo 0.4.")
}

// isTooOld reports whether a release is older than the previous one. This release does not work with such a peer.
//
//mezzo:readstext because the name of its release is all that a peer sends about its age
func isTooOld(release string) bool {
	return strings.HasPrefix(release, "mezzo 0.1.") || strings.HasPrefix(release, "mezzo 0.2.") || strings.HasPrefix(release, "mezzo 0.3.")
}

// CheckPeer is like Check for the Set of a handshake. It also refuses a peer whose release is too old.
//
// Errors: errs.Unsupported.
func (f *Format) CheckPeer(s *Set, peer, advice string) error {
	if isTooOld(s.GetRelease()) {
		return fmt.Errorf("%s runs %.*q, which this release does not work with: upgrade that machine: %w",
			peer, maxNameLen, s.GetRelease(), errs.Unsupported)
	}
	return f.Check(s, peer, advice)
}
