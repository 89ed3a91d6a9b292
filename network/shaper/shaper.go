// Package shaper divides the outgoing bandwidth of a machine's network cards among its tasks. Each card gets one HTB, in which every class
// has a guarantee, and may borrow the whole link:
//
//	6d7b:1       the link
//	  6d7b:2     masters and agents       5 %   borrows first
//	  6d7b:3     the rest of the host    10 %   borrows like a task of one CPU
//	  6d7b:4     forwarded for others     5 %   likewise
//	  6d7b:5     snapshots                2 %   borrows last
//	  6d7b:10…   one for each task       78 %   together, divided by weight; borrows by weight
//
// A BPF program finds the class of each packet (see classify.go). All of it outlives the agent. docs/design/isolation.md#bandwidth gives
// the reasons.
package shaper

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"mezzo/network/datapath"
)

// retryPause is the time after a failure until the next attempt.
const retryPause = time.Minute

// Config describes an agent.
type Config struct {
	Setting
	WorkDir string
	// Pool is the cgroup v2 directory with a cgroup for each task, or empty. Its topmost ancestor contains the daemons. Without it,
	// the daemons and all tasks on the host's network count as the host.
	Pool string
	Log  *slog.Logger
}

// Task is a sender with a class of its own.
type Task struct {
	Weight  int64    // its reservation, in 1/1000 CPU; above 0
	Cgroup  string   // its directory in Config.Pool, or empty
	Devices []string // the host's ends of its veth pairs
}

// member is a task that has a class.
type member struct {
	class  classID
	weight int64
	keys   []key // its device and its cgroup, in the classifier's map
}

// link is a card that is shared.
type link struct {
	card
	rate    Rate
	written map[classID]class // the classes that this process has written
}

// Shaper keeps the cards' queues in line with the tasks. Its methods are safe for concurrent use, and only Close waits for the kernel.
// It does no work while neither tasks nor cards change.
type Shaper struct {
	cfg     Config            // never changes
	kernel  *kernel           // only run uses it
	events  *nl.NetlinkSocket // reports changes of devices; nil if the setting is off
	wake    chan struct{}     // asks run for a pass
	closed  chan struct{}     // ends run
	running sync.WaitGroup    // run and watch

	mu      sync.Mutex       // guards the next three
	changed map[string]*Task // since the last pass; nil for a task that has ended
	rescan  bool             // a card or the tunnel has changed since the last pass
	started bool             // Start was called

	// Only the goroutine of run uses the rest.
	tasks      map[string]Task    // all that run, by ID
	members    map[string]*member // the tasks that have a class; empty without a classifier
	free       []classID          // the classes of ended tasks, oldest first. They stay in the kernel, so that their last packets leave
	nextClass  classID            // the first that was never used
	scale      int64              // see rescale
	classifier *classifier        // nil until a card is shared
	links      map[int]*link      // by the card's index
	reported   map[int]string     // the last line in the log about each card
}

// Open returns a Shaper for the caller's network namespace. It changes nothing before Start.
func Open(cfg Config) (*Shaper, error) {
	k, err := openKernel()
	if err != nil {
		return nil, err
	}
	s := &Shaper{
		cfg: cfg, kernel: k, wake: make(chan struct{}, 1), closed: make(chan struct{}), changed: map[string]*Task{}, rescan: true,
		tasks: map[string]Task{}, members: map[string]*member{}, nextClass: firstTask, reported: map[int]string{},
	}
	if !cfg.On {
		return s, nil
	}
	if s.events, err = nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK); err != nil {
		k.close()
		return nil, fmt.Errorf("watch the network's devices: %w", err)
	}
	return s, nil
}

// Set adds or changes a task. Nil removes it.
func (s *Shaper) Set(id string, t *Task) {
	if s.cfg.On {
		s.note(func() { s.changed[id] = t })
	}
}

func (s *Shaper) note(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Start takes over the queues of an earlier process, or removes them if the setting says so. Call Set for all running tasks first.
// Further calls do nothing.
func (s *Shaper) Start() {
	s.note(func() {
		if !s.started {
			s.running.Go(s.run)
		}
		if !s.started && s.events != nil {
			s.running.Go(s.watch)
		}
		s.started = true
	})
}

// Close leaves the queues in place.
func (s *Shaper) Close() error {
	close(s.closed)
	if s.events != nil {
		s.events.Close()
	}
	s.running.Wait()
	s.kernel.close()
	if s.classifier == nil {
		return nil
	}
	return s.classifier.close()
}

// watch notices cards that come up late or change their speed, and a new tunnel.
func (s *Shaper) watch() {
	for {
		messages, _, err := s.events.Receive()
		if err != nil && !errors.Is(err, unix.ENOBUFS) {
			return // Close was called
		}
		matters := err != nil // some events are lost
		for _, m := range messages {
			l, err := netlink.LinkDeserialize(nil, m.Data)
			matters = matters || err != nil || s.cfg.isCard(l) || l.Attrs().Name == datapath.TunnelDevice
		}
		if matters {
			s.note(func() { s.rescan = true })
		}
	}
}

func (s *Shaper) run() {
	var retry <-chan time.Time
	for {
		select {
		case <-s.closed:
			return
		case <-retry:
			retry = nil
			s.note(func() { s.rescan = true })
		case <-s.wake:
			if err := s.pass(); err != nil {
				s.cfg.Log.Warn("can't share the bandwidth of a network interface; retrying later", "err", err)
				retry = time.After(retryPause)
			}
		}
	}
}

// pass brings the kernel up to date.
func (s *Shaper) pass() (err error) {
	s.mu.Lock()
	changed, rescan := s.changed, s.rescan
	s.changed, s.rescan = map[string]*Task{}, false
	s.mu.Unlock()
	for id, t := range changed {
		delete(s.tasks, id)
		if t != nil {
			s.tasks[id] = *t
		}
	}
	if rescan {
		err = s.scan()
	}
	if s.classifier == nil {
		return err
	}
	ids := slices.Collect(maps.Keys(changed))
	if rescan {
		ids = slices.AppendSeq(ids, maps.Keys(s.tasks))
	}
	var unenrolled error
	for _, id := range ids {
		unenrolled = errors.Join(unenrolled, s.enroll(id))
	}
	err = errors.Join(err, unenrolled)
	var sum int64
	for _, m := range s.members {
		sum += m.weight
	}
	s.scale = rescale(s.scale, sum)
	var incomplete []int
	for index, l := range s.links {
		failure := s.write(l)
		if failure != nil || unenrolled != nil {
			incomplete = append(incomplete, index)
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", l.name, failure))
			delete(s.links, index) // until the next scan
		}
	}
	if rescan {
		err = errors.Join(err, s.kernel.tagTunnel(s.classifier))
	}
	return errors.Join(err, s.noteIncomplete(incomplete, rescan))
}

// noteIncomplete records for Inspect the cards that a pass has left incomplete. Only a rescan repairs those of earlier passes.
func (s *Shaper) noteIncomplete(cards []int, rescan bool) error {
	if !rescan && len(cards) == 0 {
		return nil
	}
	r := loadRecord(s.cfg.WorkDir)
	if !rescan {
		cards = append(cards, r.Incomplete...)
	}
	cards = slices.Compact(slices.Sorted(slices.Values(cards)))
	if slices.Equal(cards, r.Incomplete) {
		return nil
	}
	r.Incomplete = cards
	return r.save(s.cfg.WorkDir)
}

// scan decides which cards are shared, and adds and removes queues.
func (s *Shaper) scan() error {
	r := loadRecord(s.cfg.WorkDir)
	if !s.cfg.On && len(r.Cards) == 0 {
		return nil
	}
	cards, err := s.kernel.cards(s.cfg.Setting, r)
	if err != nil {
		return err
	}
	if !s.cfg.On {
		s.kernel.untagTunnel()
	}
	s.links = map[int]*link{}
	for _, c := range cards {
		if !c.running && s.cfg.On {
			continue // its speed is unknown for now
		}
		rate, why := s.cfg.choose(c)
		change := s.take
		if rate == 0 {
			change = s.release
		}
		if failure := change(c, r); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", c.name, failure))
			continue
		}
		if rate > 0 {
			s.links[c.index] = &link{card: c, rate: rate}
		}
		s.report(c, rate, why)
	}
	return err
}

func (s *Shaper) report(c card, rate Rate, why string) {
	state := rate.String() + why
	switch {
	case s.reported[c.index] == state:
	case rate > 0:
		s.cfg.Log.Info("tasks share the bandwidth of this network interface; --bandwidth=off undoes that", "card", c.name, "rate", rate.String())
	default:
		s.cfg.Log.Info("one task can take all bandwidth of this network interface", "card", c.name, "why", why)
	}
	s.reported[c.index] = state
}

// take gives a card our queue. The note comes first, so that no crash leaves a queue that --bandwidth=off does not find.
func (s *Shaper) take(c card, r record) (err error) {
	if s.classifier == nil {
		if s.classifier, err = newClassifier(s.cfg.Pool); err != nil {
			return err
		}
		s.adopt(c)
	}
	if c.had {
		return nil
	}
	r.Cards[c.index] = false
	if err := r.save(s.cfg.WorkDir); err != nil {
		return err
	}
	if !c.ours {
		if err := s.kernel.addQueue(c.index); err != nil {
			return err
		}
	}
	r.Cards[c.index] = true
	return r.save(s.cfg.WorkDir)
}

// adopt gives the running tasks the classes that they had under an earlier process. In another class, a task would wait behind the
// packets of its neighbour.
func (s *Shaper) adopt(c card) {
	earlier := s.kernel.earlierSenders(c.index)
	if earlier == nil {
		return
	}
	defer earlier.Close()
	taken := map[classID]bool{}
	for id, t := range s.tasks {
		var found uint32
		known := slices.ContainsFunc(s.keysOf(t), func(k key) bool { return earlier.Lookup(k, &found) == nil })
		if class := classID(found); known && class >= firstTask && class <= maxClass && !taken[class] {
			s.members[id], taken[class] = &member{class: class}, true
			s.nextClass = max(s.nextClass, class+1)
		}
	}
	for class := firstTask; class < s.nextClass; class++ {
		if !taken[class] {
			s.free = append(s.free, class)
		}
	}
}

// release removes the queue that this agent has given to a card. With the setting off, it also forgets that the operator has removed one.
func (s *Shaper) release(c card, r record) error {
	if _, noted := r.Cards[c.index]; !noted || !c.ours && s.cfg.On {
		return nil
	}
	r.Cards[c.index] = false // or the missing queue would look like the operator's work
	err := r.save(s.cfg.WorkDir)
	if c.ours {
		err = errors.Join(err, s.kernel.links.QdiscDel(ourQueue(c.index)))
	}
	if err != nil {
		return err
	}
	delete(r.Cards, c.index)
	return r.save(s.cfg.WorkDir)
}

// enroll gives a task its class, and leads its packets there. If the task has ended, enroll frees the class. A task for which no class
// is left counts as forwarded traffic, or as a snapshot on the host's network.
func (s *Shaper) enroll(id string) (err error) {
	t, runs := s.tasks[id]
	m := s.members[id]
	switch {
	case m != nil:
	case !runs:
		return nil
	case len(s.free) > 0:
		m, s.free = &member{class: s.free[0]}, s.free[1:]
	case s.nextClass <= maxClass:
		m = &member{class: s.nextClass}
		s.nextClass++
	default:
		return nil
	}
	keys := s.keysOf(t)
	for _, k := range m.keys {
		if !slices.Contains(keys, k) {
			_ = s.classifier.senders.Delete(k) // it fails only if the key is missing
		}
	}
	if !runs {
		delete(s.members, id)
		s.free = append(s.free, m.class)
		return nil
	}
	m.weight, m.keys = t.Weight, keys
	s.members[id] = m
	for _, k := range keys {
		err = errors.Join(err, s.classifier.put(k, m.class))
	}
	return errors.Join(err, s.classifier.put(tagKey(m.class), m.class))
}

// keysOf returns the keys of those devices and cgroups of a task that exist.
func (s *Shaper) keysOf(t Task) (keys []key) {
	for _, name := range t.Devices {
		if index := s.kernel.index(name); index != 0 {
			keys = append(keys, key{byDevice, uint64(index)})
		}
	}
	var cgroup unix.Stat_t
	if t.Cgroup != "" && unix.Stat(t.Cgroup, &cgroup) == nil {
		keys = append(keys, key{byCgroup, cgroup.Ino})
	}
	return keys
}

// write writes the classes of a card that have changed. The first time, it then replaces the filter of an earlier process.
func (s *Shaper) write(l *link) error {
	first := l.written == nil
	if first {
		l.written = map[classID]class{}
	}
	classes := fixedClasses(l.rate)
	for _, m := range s.members {
		classes = append(classes, taskClass(m.class, l.rate, m.weight, s.scale))
	}
	for _, c := range classes {
		old, exists := l.written[c.id]
		if old == c {
			continue
		}
		err := s.kernel.setClass(l.index, c)
		if err == nil && !exists && c.id != rootClass {
			err = s.kernel.addLeaf(l.index, c.id, l.rate)
		}
		if err != nil {
			return fmt.Errorf("class %x: %w", c.id, err)
		}
		l.written[c.id] = c
	}
	if first {
		return s.kernel.classifyOn(l.index, s.classifier)
	}
	return nil
}
