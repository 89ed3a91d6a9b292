package offer

import (
	"math"
	"time"

	"mezzo/allocator"
	v1 "mezzo/api/mesos/v1"
)

// defaultRefusal is the default of Filters.refuse_seconds.
// Source: Mesos, app-framework-development-guide.md.
const defaultRefusal = 5 * time.Second

// RefusalTime returns how long resources that a framework declined with filters f are withheld from
// that framework. The result is defaultRefusal if f is nil or refuse_seconds is negative or NaN, and
// is capped at allocator.MaxRefuse.
func RefusalTime(f *v1.Filters) time.Duration {
	switch s := f.GetRefuseSeconds(); { // If f is nil, the getter returns the protobuf default of 5.
	case math.IsNaN(s) || s < 0:
		return defaultRefusal
	case s >= allocator.MaxRefuse.Seconds():
		return allocator.MaxRefuse
	default: // Round up, so that a tiny duration does not become 0, which means no refusal at all.
		return time.Duration(math.Ceil(s * float64(time.Second)))
	}
}
