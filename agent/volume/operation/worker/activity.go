package worker

import (
	"time"

	"golang.org/x/sys/unix"

	repoclient "mezzo/client/repository"
)

// activity has counters of this process that grow while it works, also in phases that count no bytes.
type activity struct {
	traffic int64 // see repoclient.Traffic
	blocks  int64 // read from disks, or written to them
	cpu     time.Duration
}

func currentActivity() activity {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return activity{traffic: repoclient.Traffic(), blocks: u.Inblock + u.Oublock, cpu: time.Duration(u.Utime.Nano() + u.Stime.Nano())}
}

// exceeds reports whether the process has worked since an earlier time.
func (a activity) exceeds(earlier activity) bool {
	const idleCPU = 3 * time.Second // more than heartbeats and the garbage collector use while the agent waits for progress
	return a.traffic > earlier.traffic || a.blocks > earlier.blocks || a.cpu > earlier.cpu+idleCPU
}
