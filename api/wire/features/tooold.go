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

// CheckWriter refuses stored state whose last writer is older than the previous release. what names the state, and step tells the
// operator what to do with 0.3.0, such as "start this master". The caller must not have changed the state.
//
// Use it only for files that the previous release always rewrites. For example, an idle agent never rewrites its checkpoint.
//
// Errors: errs.Unsupported.
func CheckWriter(release, what, step string) error {
	if !isTooOld(release) || strings.HasPrefix(release, "mezzo 0.3.") {
		return nil
	}
	return fmt.Errorf("%s is from %.*q, which is too old for this release. Nothing was changed. Use release 0.3.0 to %s, "+
		"and then upgrade again: %w", what, maxNameLen, release, step, errs.Unsupported)
}
