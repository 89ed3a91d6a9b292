package state

import (
	"slices"
	"time"
)

// Up to release 0.4.0, the record of a version lacks Deployer, Deployed and Follows. The oldest records learn their release only
// after the load, so these functions run when the fields are read.

// convertOrigin returns the author and the time of the first kept version of v's release. Only a restart repeats a release.
func (v *Version) convertOrigin() (user string, at time.Time) {
	for _, first := range v.service.Versions {
		if first.Release() == v.Release() {
			return first.User, first.Created
		}
	}
	return v.User, v.Created
}

// convertBase returns the newest version before v that has worked, or else the one just before v, or nil.
func (v *Version) convertBase() (base *Version) {
	for _, earlier := range slices.Backward(v.service.Versions) {
		switch {
		case earlier.Number >= v.Number:
		case earlier.Good:
			return earlier
		case base == nil:
			base = earlier
		}
	}
	return base
}
