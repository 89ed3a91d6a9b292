package hostchange

import (
	"strings"

	"golang.org/x/sys/unix"
)

// networkOf returns the cookie of the calling thread's network namespace, which the kernel never uses again, if each namespace has
// its own file at path. It returns 0 for other files, and before Linux 5.14.
func networkOf(path string) uint64 {
	if !strings.HasPrefix(path, "/proc/sys/net/") {
		return 0
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	return cookie
}
