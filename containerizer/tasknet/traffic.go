package tasknet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"

	"mezzo/api/mesos/ids"
	"mezzo/internal/setns"
)

// counters keeps some files of /proc/net open for each namespace. Such a file always shows the namespace in which it was opened,
// so a sample needs neither a process of the container nor a switch of namespaces.
type counters struct {
	mu    sync.Mutex                              // held during reads, which do not block
	files map[ids.ContainerID]map[string]*os.File // by owner and name; an open file keeps its namespace alive
	buf   []byte                                  // holds one file at a time
}

// maxFileBytes is how much of a file is read: enough for 100 devices in /proc/net/dev.
const maxFileBytes = 16 << 10

// readCounters passes the content of a file in a member's /proc/net to use. ok is false if the container is in no namespace.
func (s *Store) readCounters(member ids.ContainerID, name string, use func([]byte)) (ok bool, err error) {
	c := &s.counters
	c.mu.Lock()
	defer c.mu.Unlock()
	ns := s.Of(member) // under c.mu, so that no file is opened after dismantle has closed it
	if ns == nil {
		return false, nil
	}
	if c.files == nil {
		c.files, c.buf = make(map[ids.ContainerID]map[string]*os.File), make([]byte, maxFileBytes)
	}
	f := c.files[ns.Owner][name]
	if f == nil {
		err := setns.Network(ns.Path(), func() (err error) {
			f, err = os.Open("/proc/thread-self/net/" + name)
			return err
		})
		if err != nil {
			return false, err
		}
		if c.files[ns.Owner] == nil {
			c.files[ns.Owner] = make(map[string]*os.File)
		}
		c.files[ns.Owner][name] = f
	}
	n, err := f.ReadAt(c.buf, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, fmt.Errorf("read the counters of the task's network: %w", err)
	}
	use(c.buf[:n])
	return true, nil
}

// Traffic returns the bytes that a member's namespace has received and sent since it was created, without its loopback
// device. All members of a namespace have the same numbers. ok is false if the container is in no namespace.
func (s *Store) Traffic(member ids.ContainerID) (received, sent uint64, ok bool, err error) {
	ok, err = s.readCounters(member, "dev", func(data []byte) { received, sent = sumDevices(data) })
	return received, sent, ok, err
}

// SocketCounts returns a text that changes whenever any process changes the number of sockets in a member's namespace, or the number of
// those that use an IPv4 port. It returns "" if that is unknown.
func (s *Store) SocketCounts(member ids.ContainerID) (counts string) {
	_, _ = s.readCounters(member, "sockstat", func(data []byte) { // after an error, counts is empty
		for line := range bytes.Lines(data) { // such as "TCP: inuse 2 orphan 0 tw 0 alloc 9 mem 1"; the later numbers are the machine's
			if fields := bytes.Fields(line); len(fields) >= 3 {
				counts += string(fields[2]) + " "
			}
		}
	})
	return counts
}

// close closes the files of an owner's namespace.
func (c *counters) close(owner ids.ContainerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.files[owner] {
		f.Close() // read-only
	}
	delete(c.files, owner)
}

// sumDevices adds up the bytes in the lines of /proc/net/dev. After a device's name come eight numbers about what it has
// received, and eight about what it has sent. The first of each is bytes.
func sumDevices(data []byte) (received, sent uint64) {
	for line := range bytes.Lines(data) {
		name, rest, _ := bytes.Cut(line, []byte{':'})
		numbers := bytes.Fields(rest)
		if len(numbers) < 16 || string(bytes.TrimSpace(name)) == "lo" {
			continue
		}
		in, _ := strconv.ParseUint(string(numbers[0]), 10, 64) // the kernel writes numbers
		out, _ := strconv.ParseUint(string(numbers[8]), 10, 64)
		received += in
		sent += out
	}
	return received, sent
}
