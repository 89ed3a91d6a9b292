package soak

import "slices"

// verdict says whether a series of samples is flat.
type verdict string

const (
	flat     verdict = "flat"
	grows    verdict = "GROWS"
	jumps    verdict = "JUMPS"
	tooShort verdict = "too few samples"
)

// minSamples is the length of the shortest series that judge accepts. It leaves five samples for each level.
const minSamples = 20

// tolerance is the rise that still counts as flat: an amount in the unit of the samples, or a share
// of the first level, whichever is more.
type tolerance struct{ amount, share float64 }

// levels returns the floors of the second, third and last quarter of at least four samples. The
// first quarter is the warm-up. A floor is the 25th percentile: a leak raises it, but spikes and the
// teeth of garbage collection don't.
func levels(samples []float64) (floors [3]float64) {
	for i := range floors {
		quarter := slices.Sorted(slices.Values(samples[(i+1)*len(samples)/4 : (i+2)*len(samples)/4]))
		floors[i] = quarter[len(quarter)/4]
	}
	return floors
}

// judge decides whether samples, which are in the order of time, show a leak.
//
// A leak raises the level from each quarter to the next, and by more than the tolerance in all. A
// single step is no leak: a replica has moved to the host, or a file has grown by one chunk. But a
// step that doubles the level fails too, because it can be a leak that has begun late.
func judge(samples []float64, t tolerance) verdict {
	if len(samples) < minSamples {
		return tooShort
	}
	l := levels(samples)
	allowed := max(t.amount, t.share*l[0])
	switch {
	case l[2]-l[0] > allowed && min(l[1]-l[0], l[2]-l[1]) >= allowed/4:
		return grows
	case l[2] > 2*l[0]+allowed:
		return jumps
	default:
		return flat
	}
}
