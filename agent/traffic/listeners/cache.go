package listeners

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"mezzo/api/mesos/ids"
)

// maxReuse is the age at which a scan is repeated in any case. It bounds the delay for a change that Signs miss: another process
// may replace one socket with another between two looks.
const maxReuse = 5 * time.Minute

// Signs are cheap readings that change if the sockets of a task may have. The caller must take them before the scan.
type Signs struct {
	CPU     time.Duration // the CPU time of the task; 0 if it is unknown
	Counts  string        // the numbers of sockets in its namespace, which other processes can enter too; empty if they are unknown
	WithUDP bool          // as for Read
}

// Cache saves the scans of tasks that sleep, because each call of Read costs a thread. The zero value is empty. It is safe for
// concurrent use.
type Cache struct {
	mu      sync.Mutex
	last    map[ids.ContainerID]scan
	cleaned time.Time // when the old scans were last dropped
}

type scan struct {
	at      time.Time
	signs   Signs
	sockets []Socket
}

// maxCached limits the sockets of a scan that is kept. A task can open thousands.
const maxCached = 64

// Get returns the sockets of a container's own program, which the caller must not change. It calls read unless a recent scan had the
// same signs. ofCommands returns the inodes of the sockets to leave out: those of `mezzo exec` and of checks, which the task's
// successor will not open.
func (c *Cache) Get(
	id ids.ContainerID, now time.Time, signs Signs, read func() ([]Socket, error), ofCommands func() ([]uint32, error),
) ([]Socket, error) {
	c.mu.Lock()
	last := c.last[id]
	c.mu.Unlock()
	isKnown := signs.CPU != 0 && signs.Counts != ""
	if isKnown && last.signs == signs && now.Sub(last.at) < maxReuse {
		return last.sockets, nil
	}
	sockets, err := read()
	if slices.ContainsFunc(sockets, func(s Socket) bool { return !slices.Contains(last.sockets, s) }) {
		sockets, err = keepOwn(sockets, read, ofCommands)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = make(map[ids.ContainerID]scan)
	}
	if now.Sub(c.cleaned) >= maxReuse { // forgets the containers that have ended
		maps.DeleteFunc(c.last, func(_ ids.ContainerID, s scan) bool { return now.Sub(s.at) >= maxReuse })
		c.cleaned = now
	}
	delete(c.last, id)
	if err == nil && len(sockets) <= maxCached {
		c.last[id] = scan{now, signs, sockets}
	}
	return sockets, err
}

// keepOwn removes the sockets of commands. A command may end before ofCommands looks at it, so a socket counts only if it is still
// open afterwards.
func keepOwn(sockets []Socket, read func() ([]Socket, error), ofCommands func() ([]uint32, error)) ([]Socket, error) {
	foreign, err := ofCommands()
	later, readErr := read()
	isOwn := make(map[uint32]bool, len(later))
	for _, s := range later {
		isOwn[s.Inode] = true
	}
	for _, inode := range foreign {
		delete(isOwn, inode)
	}
	return slices.DeleteFunc(sockets, func(s Socket) bool { return !isOwn[s.Inode] }), errors.Join(err, readErr)
}
