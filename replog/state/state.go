package state

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"

	"github.com/tidwall/btree"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/replog"
)

// Log is the part of a log replica that this package uses. *replog.Log implements it.
type Log interface {
	Wait(ctx context.Context, from uint64) (end uint64, err error)
	Begin() uint64
	Read(from, to uint64) iter.Seq2[replog.Entry, error]
	MaxEntryBytes() int
}

// Config says how large the log may become.
type Config struct {
	// SpareBytes is how far the log may grow beyond twice the size of the live variables before
	// cleaning starts. To clean the log, the leader appends the oldest live variables again and
	// truncates their old entries. Default 64 MiB.
	SpareBytes int64
}

// node is a live variable. The nodes form a circular doubly linked list, ordered by position, so
// that cleaning can find the oldest variables.
type node struct {
	Variable
	position   uint64 // position of its latest entry; equals its version until cleaning appends it again
	prev, next *node
}

// bytes returns the approximate size of the variable in the log.
func (n *node) bytes() int64 { return int64(len(n.name) + len(n.value) + 16) }

// extent records the log's cumulative size at one entry that is not truncated.
type extent struct {
	position uint64
	sum      int64 // bytes of all entries up to this one, since Open
}

// State is a replica's view of all variables. It follows the log, so on replicas that do not lead
// it can be out of date. All methods may be called by any goroutine.
type State struct {
	log    Log                // the replica whose entries are applied
	cfg    Config             // the settings; never changed after Open
	cancel context.CancelFunc // stops follow
	ended  chan struct{}      // closed when follow has returned

	mu        sync.Mutex        // guards the following fields
	nodes     map[string]*node  // all live variables, by name
	names     btree.Set[string] // the keys of nodes, so that a listing visits only its own prefix
	ring      node              // sentinel: ring.next has the lowest position, ring.prev the highest
	liveBytes int64             // bytes of all nodes
	groups    groups            // the nodes below the prefixes given to Group
	extents   []extent          // sizes of the applied entries that are not truncated, by position
	sum       int64             // bytes of all entries applied since Open
	base      int64             // how many of those bytes were truncated; the log has sum - base bytes
	applied   uint64            // everything below this position is applied
	last      uint64            // the position of the last applied entry, which unlike applied does not move with an election
	err       error             // why follow returned; nil while it runs
	changed   chan struct{}     // closed and replaced when applied or err changes, or a Term's write is no longer pending
}

// Open returns the variables in a log, and follows the log until Close.
func Open(log Log, cfg Config) *State {
	if cfg.SpareBytes == 0 {
		cfg.SpareBytes = 64 << 20
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &State{
		log: log, cfg: cfg, cancel: cancel, ended: make(chan struct{}),
		nodes: map[string]*node{}, applied: 1, changed: make(chan struct{}), // a log starts at position 1
	}
	s.ring.prev, s.ring.next = &s.ring, &s.ring
	go s.follow(ctx)
	return s
}

// Close stops following the log. The log itself stays open.
func (s *State) Close() {
	s.cancel()
	<-s.ended
}

// follow applies entries as they become readable, until ctx ends or the log fails.
func (s *State) follow(ctx context.Context) {
	defer close(s.ended)
	for {
		s.mu.Lock()
		from := s.applied
		s.mu.Unlock()
		end, err := s.log.Wait(ctx, from)
		if err == nil {
			err = s.replay(end)
		}
		if err != nil {
			s.mu.Lock()
			s.err = err
			s.notify()
			s.mu.Unlock()
			return
		}
	}
}

// replay applies the entries below end that are not applied yet.
func (s *State) replay(end uint64) error {
	s.mu.Lock()
	from, begin := s.applied, s.log.Begin()
	// If entries were truncated before this replica applied them, it may have missed deletions. So it
	// drops the older variables. Those that are still live were appended again before the
	// truncation, so the loop below restores them.
	if from < begin {
		for s.ring.next != &s.ring && s.ring.next.position < begin {
			s.remove(s.ring.next.name)
		}
		from = begin
	}
	s.mu.Unlock()
	for e, err := range s.log.Read(from, end) {
		if errors.Is(err, replog.ErrTruncated) {
			return nil // truncated while it was read: s.follow will retry
		}
		if err != nil {
			return fmt.Errorf("follow log: %w", err)
		}
		if err := s.apply(e, nil); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applied = max(s.applied, end)
	s.notify()
	return nil
}

// notify wakes all callers that wait for a change. The caller holds s.mu.
func (s *State) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// apply applies the changes of an entry. It is idempotent, because the leader sees each of its
// entries twice: by following the log, and when the append completes. The changes argument is the
// decoded entry if the caller has it, or nil.
func (s *State) apply(e replog.Entry, changes *api.Changes) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.Position < s.applied {
		return nil
	}
	if changes == nil {
		changes = &api.Changes{}
		if err := parse(e.Data, changes); err != nil {
			return fmt.Errorf("apply position %d of log: %w", e.Position, err)
		}
	}
	for _, c := range changes.GetChanges() {
		if p := c.GetPut(); p != nil {
			v := Variable{p.GetName(), p.GetVersion(), p.GetValue()}
			// A new value gets its position as its version. A variable that cleaning has rewritten keeps its version.
			if v.version == 0 {
				v.version = e.Position
			}
			s.put(&node{Variable: v, position: e.Position})
		} else {
			s.remove(c.GetDelete())
		}
	}
	s.sum += int64(len(e.Data))
	s.extents = append(s.extents, extent{e.Position, s.sum})
	s.last, s.applied = e.Position, e.Position+1
	s.notify()
	return nil
}

// parse decodes the changes of an entry, and checks them.
func parse(data []byte, into *api.Changes) error {
	if err := proto.Unmarshal(data, into); err != nil {
		return fmt.Errorf("%w: %w", err, errs.Corrupt)
	}
	for i, c := range into.GetChanges() {
		if err := checkName(nameOf(c)); err != nil {
			return fmt.Errorf("change %d: %w: %w", i, err, errs.Corrupt)
		}
	}
	return nil
}

// put adds a node at the end of the ring, in place of the one with its name. The caller holds s.mu.
func (s *State) put(n *node) {
	if old := s.nodes[n.name]; old != nil {
		n.name = old.name // shares the string with s.names
		s.unlink(old)
	} else {
		s.names.Insert(n.name)
	}
	s.nodes[n.name] = n
	n.prev, n.next = s.ring.prev, &s.ring
	n.prev.next, n.next.prev = n, n
	s.liveBytes += n.bytes()
	s.groups.add(n)
}

// remove removes the node with a name, if there is one. The caller holds s.mu.
func (s *State) remove(name string) {
	n, ok := s.nodes[name]
	if !ok {
		return
	}
	delete(s.nodes, name)
	s.names.Delete(name)
	s.unlink(n)
}

// unlink takes a node out of the ring and the sums. The caller holds s.mu.
func (s *State) unlink(n *node) {
	n.prev.next, n.next.prev = n.next, n.prev
	s.liveBytes -= n.bytes()
	s.groups.remove(n)
}

// Get returns a variable as this replica knows it, which may be out of date. See Term.Fetch.
func (s *State) Get(name string) Variable {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.get(name)
}

// Next waits until this replica's version of a variable differs from the given one, and returns the
// variable. While the replica catches up, the result may be stale.
func (s *State) Next(ctx context.Context, name string, version uint64) (Variable, error) {
	for {
		s.mu.Lock()
		v, err, changed := s.get(name), s.err, s.changed
		s.mu.Unlock()
		if v.version != version || err != nil {
			return v, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return v, context.Cause(ctx)
		}
	}
}

func (s *State) get(name string) Variable {
	if n, ok := s.nodes[name]; ok {
		return n.Variable
	}
	return New(name)
}

// All returns the variables whose names begin with prefix, ordered by name, as this replica knows
// them.
func (s *State) All(prefix string) []Variable {
	var all []Variable
	s.mu.Lock()
	defer s.mu.Unlock()
	s.names.Ascend(prefix, func(name string) bool {
		if !strings.HasPrefix(name, prefix) {
			return false
		}
		all = append(all, s.nodes[name].Variable)
		return true
	})
	return all
}

// Stats says how large the state is.
type Stats struct {
	Variables int
	LiveBytes int64  // size of all variables
	LogBytes  int64  // size of the entries that are not truncated
	Applied   uint64 // everything below this position is applied
}

// Stats returns the current sizes.
func (s *State) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pruneExtents()
	return Stats{len(s.nodes), s.liveBytes, s.sum - s.base, s.applied}
}
