package survey

import (
	"cmp"
	"context"
	"sync"

	"mezzo/doctor"
	"mezzo/doctor/clockwatch"
)

// A wrong clock makes logins and certificates fail, so this file reads clocks without either.

// Clocks returns the clocks of this machine and of the masters at some addresses. It is for a cluster that can't be examined.
func Clocks(ctx context.Context, masters []string) []doctor.Daemon {
	all := make([]doctor.Daemon, len(masters))
	var group sync.WaitGroup
	for i, addr := range masters {
		group.Go(func() {
			all[i] = doctor.Daemon{Role: doctor.Master, Name: addr, Addr: addr, Offset: clockwatch.Read(ctx, addr, true /* secured */)}
		})
	}
	group.Wait()
	return append(all, doctor.Daemon{Name: "this machine", Offset: &doctor.Offset{}})
}

// readMissingClocks reads the clocks of some daemons that examine has not reached. A machine that boots with a clock that is
// far ahead refuses the masters' certificates, and is only known as unreachable.
func (s *survey) readMissingClocks(ctx context.Context) {
	var group sync.WaitGroup
	left := parallel // most of them are off, and take seconds
	for _, t := range s.targets {
		if addr := cmp.Or(t.Addr, t.lastAddr); t.Offset == nil && addr != "" && left > 0 {
			left--
			group.Go(func() { t.Offset = clockwatch.Read(ctx, addr, true /* secured */) })
		}
	}
	group.Wait()
}
