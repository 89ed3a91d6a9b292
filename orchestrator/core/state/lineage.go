package state

import (
	"cmp"
	"time"
)

// This file records where a version comes from: who deployed it, and which version it replaced.

// Introduce records that a user deploys the version now, as a part of the release with that number.
func (v *Version) Introduce(release uint64, user string) {
	r := v.Edit()
	r.Introduced, r.Deployer, r.Deployed = release, user, v.service.Store.Now
}

// Origin returns who deployed the version's Release, and when. Unlike User and Created, the result stays the same after a restart.
// It is empty if the release is unknown.
func (v *Version) Origin() (user string, at time.Time) {
	switch {
	case v.Release() == 0:
		return "", time.Time{}
	case v.Deployed.IsZero():
		return v.convertOrigin()
	}
	return v.Deployer, v.Deployed
}

// Base returns the version with which users compare v to see what it has changed, or nil if that is not kept. A version that has
// failed is no base while there is one that has worked: after release 4 was rolled back, release 5 replaces release 3.
func (v *Version) Base() *Version {
	if v.Follows == 0 {
		return v.convertBase()
	}
	return v.service.Version(v.Follows)
}

// lastWorking returns VersionRecord.Follows for a new version. If no version has worked yet, that is the current one.
func (s *Service) lastWorking() uint64 {
	if s.OneOff != nil {
		return 0
	}
	if s.Current != nil && s.Current.Good { // also while a rollback to it is under way
		return s.CurrentNumber
	}
	return cmp.Or(s.StableNumber, s.CurrentNumber)
}
