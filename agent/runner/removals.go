package runner

import (
	"context"
	"runtime"
	"time"

	"mezzo/internal/lanes"
)

// removalYieldsAfter is how long a removal keeps its turn, so that those that hang can't stop the others.
const removalYieldsAfter = 10 * time.Second

// removalQueue limits the concurrent removals in each lane; see laneOf. Each removal starts processes, so containerd would stop answering
// if hundreds of tasks ended together.
type removalQueue struct{ turns *lanes.Lanes }

// maxRemovals returns how many removals of a lane keep the machine's CPUs busy.
func maxRemovals() int { return min(4*runtime.NumCPU(), MaxLaunches) }

func newRemovalQueue() removalQueue { return removalQueue{lanes.New(maxRemovals())} }

// enter waits for a turn. The caller must call leave.
func (q removalQueue) enter(ctx context.Context, lane string) (leave func(), err error) {
	release, err := q.turns.Enter(ctx, lane)
	if err != nil {
		return nil, err
	}
	timer := time.AfterFunc(removalYieldsAfter, release)
	return func() { timer.Stop(); release() }, nil
}

// await waits until the removals that are queued in a lane have begun. A launch calls it, or short tasks could end faster than they
// are removed.
func (q removalQueue) await(ctx context.Context, lane string) error {
	leave, err := q.turns.Enter(ctx, lane)
	if err == nil {
		leave()
	}
	return err
}
