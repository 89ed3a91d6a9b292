// Package follow lets the readers of tasks' output sleep until a task writes or ends.
//
// All followers share one inotify instance, because the agent shares root's 128 instances with containerd and systemd. The instance
// exists only while somebody follows, and watches only the newest output files of the followed tasks. Each watch fires once, and is
// set again when its follower wakes up. So a task that writes without pause can't flood the agent with events.
package follow

import (
	"context"
	"encoding/binary"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/mesos/ids"
	"mezzo/internal/pause"
)

const (
	// Interval is the time between two results Tick. It also bounds the delay of what no event reports, such as a file that the
	// task has replaced.
	Interval = 2 * time.Second
	// pollInterval is how often a follower looks at a file that it can't watch: the file does not exist yet, or the kernel refuses.
	pollInterval = 200 * time.Millisecond
	// A follower wakes up at most once in minGap, so that a stream of short writes is read in batches. With many followers, each of
	// them adds gapPerFollower, up to pollInterval.
	minGap         = 20 * time.Millisecond
	gapPerFollower = time.Millisecond
)

// Hub wakes the followers of one agent. The zero Hub is ready, and is safe for concurrent use.
type Hub struct {
	mu          sync.Mutex
	count       int // of the followers in byContainer
	byContainer map[ids.ContainerID][]*Follower
	inotify     *instance // nil until a file is watched, and after the last follower has left
}

// instance is an inotify instance. Hub.mu guards byWatch.
type instance struct {
	file    *os.File
	fd      int                 // of file
	byWatch map[int][]*Follower // by watch descriptor; the kernel returns the same one for all watches of a file
}

// Follower waits for the output of one container. It is not safe for concurrent use.
type Follower struct {
	hub       *Hub
	container ids.ContainerID
	written   chan struct{} // has a value after a watch has fired
	ended     chan struct{} // has a value if the container may have ended since the last result MayHaveEnded
	tick      *time.Ticker

	files   []*os.File // the argument of the last Wait
	watches []int      // the watch descriptors of files; fewer than files if the follower must poll
	woke    time.Time  // when Wait last returned Written after sleeping
}

// Wakeup says why Wait has returned. In each case, the files may have new output.
type Wakeup int

// The results of Wait.
const (
	Written      Wakeup = iota
	MayHaveEnded        // the caller should check whether the container has ended
	Tick                // Interval has passed; the caller should check that too
)

// Follow returns a follower of a container. The caller must close it.
func (h *Hub) Follow(id ids.ContainerID) *Follower {
	f := &Follower{hub: h, container: id, written: make(chan struct{}, 1), ended: make(chan struct{}, 1), tick: time.NewTicker(Interval)}
	signal(f.ended) // the container may have ended since the caller has found it
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byContainer == nil {
		h.byContainer = map[ids.ContainerID][]*Follower{}
	}
	h.byContainer[id] = append(h.byContainer[id], f)
	h.count++
	return f
}

// Ended wakes the followers of a container that may have ended.
func (h *Hub) Ended(id ids.ContainerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range h.byContainer[id] {
		signal(f.ended)
	}
}

// Wait sleeps until there is a reason to read again. The caller must have read all output since the last call. files has the newest
// file of each stream, or nil for a stream without a file.
//
// Errors: those of ctx.
func (f *Follower) Wait(ctx context.Context, files []*os.File) (Wakeup, error) {
	// The watches are set before the caller reads, so that no write can fall between its reading and its next call.
	defer f.watch(files)
	if !slices.Equal(files, f.files) {
		return Written, ctx.Err()
	}
	var poll <-chan time.Time
	if len(f.watches) < len(files) {
		poll = time.After(pollInterval)
	}
	select {
	case <-ctx.Done():
		return Written, ctx.Err()
	case <-f.ended:
		return MayHaveEnded, nil
	case <-f.tick.C:
		return Tick, nil
	case <-poll:
	case <-f.written:
	}
	var err error
	if rest := f.hub.gap() - time.Since(f.woke); rest > 0 {
		err = pause.For(ctx, rest)
	}
	f.woke = time.Now()
	return Written, err
}

// gap returns the shortest time between two wakeups of a follower for new output.
func (h *Hub) gap() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return min(max(time.Duration(h.count)*gapPerFollower, minGap), pollInterval)
}

// watch replaces the watches of f with new ones for files.
func (f *Follower) watch(files []*os.File) {
	h := f.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-f.written: // the caller is about to read
	default:
	}
	earlier := f.watches
	f.files, f.watches = files, nil
	for _, file := range files {
		if file == nil || !h.start() {
			continue
		}
		// The descriptor names the file, because its name may mean another file by now. A rotation moves the file.
		path := "/proc/self/fd/" + strconv.Itoa(int(file.Fd()))
		if watch, err := unix.InotifyAddWatch(h.inotify.fd, path, unix.IN_MODIFY|unix.IN_MOVE_SELF|unix.IN_ONESHOT); err == nil {
			f.watches = append(f.watches, watch)
			h.inotify.byWatch[watch] = append(h.inotify.byWatch[watch], f)
		}
	}
	for _, watch := range earlier {
		if remove(h.inotify.byWatch, watch, f) {
			_, _ = unix.InotifyRmWatch(h.inotify.fd, uint32(watch)) // it may have fired just now
		}
	}
}

// Close releases the follower.
func (f *Follower) Close() {
	f.tick.Stop()
	f.watch(nil)
	h := f.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	remove(h.byContainer, f.container, f)
	h.count--
	if h.count == 0 && h.inotify != nil {
		go h.inotify.file.Close() // the kernel takes several milliseconds
		h.inotify = nil
	}
}

// start creates the inotify instance if needed, and reports whether it exists. The caller holds h.mu.
func (h *Hub) start() bool {
	if h.inotify != nil {
		return true
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return false
	}
	h.inotify = &instance{file: os.NewFile(uintptr(fd), "inotify"), fd: fd, byWatch: map[int][]*Follower{}}
	go h.receive(h.inotify)
	return true
}

// receive wakes the followers of each watch that fires, until the instance is closed.
func (h *Hub) receive(in *instance) {
	for events := make([]byte, 256*unix.SizeofInotifyEvent); ; {
		n, err := in.file.Read(events)
		if err != nil {
			return
		}
		h.wake(in, events[:n])
	}
}

// wake wakes the followers for some events. The event of a file has no name, so all have one size. Each begins with its watch descriptor.
func (h *Hub) wake(in *instance, events []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for event := range slices.Chunk(events, unix.SizeofInotifyEvent) {
		watch := int(int32(binary.NativeEndian.Uint32(event)))
		for _, f := range in.byWatch[watch] {
			signal(f.written)
		}
		delete(in.byWatch, watch)
	}
}

// remove deletes one entry for f from a list, and reports whether that has left the list empty.
func remove[K comparable](lists map[K][]*Follower, key K, f *Follower) (wasLast bool) {
	i := slices.Index(lists[key], f)
	switch {
	case i < 0:
		return false
	case len(lists[key]) == 1:
		delete(lists, key)
		return true
	}
	lists[key] = slices.Delete(lists[key], i, i+1)
	return false
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
