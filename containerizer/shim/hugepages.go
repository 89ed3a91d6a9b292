package shim

import (
	"sync"

	"golang.org/x/sys/unix"
)

// A container that the OOM killer takes first runs without transparent huge pages. Since Linux 6.1, the kernel marks a killed process
// as done before it has freed the last batch of its pages, and may then kill a second task for the same shortage. A batch holds about
// 10,000 pages. With small pages that is 40 MiB, which the agent's headroom covers. With huge pages it is 20 GiB.
//
// Source: linux, exit_mmap in mm/mmap.c, which sets MMF_OOM_SKIP before tlb_finish_mmu.

// isKilledFirst reports whether a spec gives its container the highest OOM score, as it does for a borrower.
func (s bundleSpec) isKilledFirst() bool { return s.Process.OOMScoreAdj == 1000 }

// hugePagesLock guards this process's own setting for transparent huge pages, which all its threads share.
var hugePagesLock sync.RWMutex

// fork calls start, which must return as soon as it has executed a child. With smallPages, that child and its descendants get no
// transparent huge pages. The OCI spec has no field for that, so the child inherits the setting from the shim.
func fork(smallPages bool, start func() (pid int, err error)) (int, error) {
	if !smallPages {
		hugePagesLock.RLock()
		defer hugePagesLock.RUnlock()
		return start()
	}
	hugePagesLock.Lock()
	defer hugePagesLock.Unlock()
	// An error means that the kernel lacks the setting. A result other than 0 means that the shim has inherited it.
	if disabled, err := unix.PrctlRetInt(unix.PR_GET_THP_DISABLE, 0, 0, 0, 0); err == nil && disabled == 0 {
		_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
		defer func() { _ = unix.Prctl(unix.PR_SET_THP_DISABLE, 0, 0, 0, 0) }()
	}
	return start()
}
