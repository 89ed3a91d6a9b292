package httpapi

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// writeWatcher uses inotify to signal writes to a container's output files. It wakes the handler
// that streams those files, so that an interactive user sees output without waiting for the next
// poll.
type writeWatcher struct {
	inotify *os.File      // nil if no inotify instance was available; files are then only polled
	fd      int           // file descriptor of inotify
	seen    chan struct{} // signaled after a write; several writes may cause one signal
}

// newWriteWatcher returns a watcher with no files. The caller must close it to stop its goroutine.
func newWriteWatcher() *writeWatcher {
	w := &writeWatcher{seen: make(chan struct{}, 1)}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return w
	}
	w.fd, w.inotify = fd, os.NewFile(uintptr(fd), "inotify")
	go func() {
		events := make([]byte, 4<<10)
		for {
			if _, err := w.inotify.Read(events); err != nil {
				return // it was closed
			}
			select {
			case w.seen <- struct{}{}:
			default:
			}
		}
	}()
	return w
}

// watch starts to report writes to f. It ignores errors, because the caller also polls the file.
func (w *writeWatcher) watch(f *os.File) {
	if w.inotify == nil {
		return
	}
	// Watch the file by its descriptor, because its name may refer to another file by now.
	path := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	_, _ = unix.InotifyAddWatch(w.fd, path, unix.IN_MODIFY)
}

func (w *writeWatcher) close() {
	if w.inotify != nil {
		_ = w.inotify.Close() // nothing is written to it
	}
}
