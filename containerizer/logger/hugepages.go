package logger

import (
	"os"
	"syscall"
)

// hugePagesFile shows which processes get transparent huge pages, such as "[always] madvise never".
const hugePagesFile = "/sys/kernel/mm/transparent_hugepage/enabled"

// avoidHugePages starts this program again without huge pages, if the kernel gives them to all processes, as Debian's
// does. Go's runtime already uses huge pages when this code runs, so a logger would keep 4 MB instead of 1 MB. After any
// failure, the logger continues as it is.
func avoidHugePages() {
	const (
		always        = "[always]"
		setTHPDisable = 41 // PR_SET_THP_DISABLE, which lasts across an exec
	)
	if os.Getenv("GOMAXPROCS") != "" { // the shim does not set it, so this is the second start
		return
	}
	mode, _ := os.ReadFile(hugePagesFile)
	if len(mode) < len(always) || string(mode[:len(always)]) != always {
		return
	}
	if _, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, setTHPDisable, 1, 0, 0, 0, 0); errno == 0 {
		syscall.Exec(os.Args[0], os.Args, append(os.Environ(), "GOMAXPROCS=2"))
	}
}
