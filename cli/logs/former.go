package logs

import (
	"context"
	"maps"
	"slices"
	"time"

	"mezzo/cli/internal/resolve"
)

// formerReplicas returns the last task of each replica that a service had before it was stopped or scaled to 0. The service's status
// no longer lists them. It returns nil for a project, a job, and a service that should run.
func (l *logPrinter) formerReplicas(ctx context.Context, s resolve.Selection) (list []resolve.Replica, err error) {
	if s.Service == nil || s.Service.IsJob() || s.Service.Desired > 0 {
		return nil, nil
	}
	ended, err := l.replicasSince(ctx, s, time.Time{})
	last := map[int]resolve.Replica{}
	for _, r := range ended {
		if !r.Ended.Before(last[r.Slot].Ended) {
			last[r.Slot] = r
		}
	}
	for _, slot := range slices.Sorted(maps.Keys(last)) {
		list = append(list, last[slot])
	}
	return list, err
}
