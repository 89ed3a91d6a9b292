package batch

import (
	"fmt"

	api "mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// rankSize returns the size that a rank needs. A gang takes the size that earlier jobs of its name suggest only if its first attempt
// can start at once, so that a learned size never keeps a gang from starting.
func (o *job) rankSize() sizing.Size {
	size, shown := o.Size(o.Current), &o.OneOff.Shown
	own := o.Profile.Choose(o.Current.Spec, o.SizeBounds())
	larger := size.CPUMilli > own.CPUMilli || size.MemMB > own.MemMB
	if shown.Retried > 0 || larger && o.DueOrRequeue(shown.Submitted.Add(state.UnplacedTime)) {
		return own
	}
	return size
}

// waitsForSize completes "It waits for" if mezzo has chosen more than the default size for the job. Otherwise it returns "".
func (o *job) waitsForSize() string {
	size := o.queue.Sizes.Next(o.Service, o.Current)
	capacity := api.WaitsForRoom
	if size.Borrows() {
		capacity = "idle " + capacity
	}
	amounts := fmt.Sprintf("%s for %v CPUs and %s", capacity, float64(size.CPUMilli)/1000, readable.MiB(float64(size.MemMB)))
	switch source := o.queue.Sizes.SourceOf(o.Service, o.Current, size); source {
	case api.SizeGuessed:
		return amounts + ", a guess until the running jobs of its name are measured; --mem skips that"
	case api.SizeLearned, api.SizeRaised:
		return amounts + ", " + source.Text()
	default:
		return ""
	}
}
