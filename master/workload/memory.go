package workload

import (
	"cmp"
	"slices"

	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/internal/recent"
)

// memory limits the memory that the master spends on remembered tasks, which are the completed and
// the unreachable ones. There are three limits: the number of such tasks per framework, the size of
// each task (maxRememberedBytes), and the total size over all frameworks. When the total is
// exceeded, the account that uses the most bytes loses the oldest task of its largest framework.
type memory struct {
	maxCompleted int                      // how many completed tasks are remembered per framework
	bytes        *recent.Budget[*history] // adds up the sizes per account and in total
	accounts     map[string]*history      // those that have remembered tasks
}

// history has the sizes of one account's remembered tasks.
type history struct {
	all        recent.Account[*history]
	frameworks *recent.Budget[*Framework] // adds up the sizes in f.remembered; its limit is 0, so it always names the largest
}

// add changes the size of the remembered tasks of f.
func (m *memory) add(f *Framework, bytes int) {
	h := m.accounts[f.account]
	if h == nil {
		h = &history{frameworks: recent.New[*Framework](0)}
		h.all.Key = h
		m.accounts[f.account] = h
	}
	h.frameworks.Add(f.remembered, bytes)
	m.bytes.Add(&h.all, bytes)
	if h.all.Bytes() == 0 {
		delete(m.accounts, f.account)
	}
}

func newMemory(cfg Config) memory {
	return memory{
		maxCompleted: cfg.MaxCompleted, bytes: recent.New[*history](cmp.Or(cfg.MaxMemory, DefaultMaxMemory)), accounts: map[string]*history{},
	}
}

const (
	// DefaultMaxMemory is the default of Config.MaxMemory.
	DefaultMaxMemory = 128 * bounds.MiB
	// maxRememberedBytes limits the size of the description of a completed or unreachable task.
	maxRememberedBytes = 64 * bounds.KiB
	// taskOverhead estimates how much memory a Task uses, not counting its protobuf messages.
	taskOverhead = bounds.KiB
)

// shorten returns a copy of t whose description is truncated to maxRememberedBytes. The copy's Bytes
// field is an estimate of its size in memory.
func (t *Task) shorten() *Task {
	u := *t
	whole := t.Proto()
	// ShortenTask returns its argument if that already fits. A Task stores its state and statuses
	// outside Info, so move them out of the truncated message.
	if short := bounds.ShortenTask(whole, maxRememberedBytes); short != whole {
		u.Statuses = short.Statuses
		short.State, short.Statuses = nil, nil
		u.Info = short
	}
	u.Bytes = taskOverhead + int(ledger.FootprintOf(u.Info)) + u.Resources.Footprint()
	for _, s := range u.Statuses {
		u.Bytes += int(ledger.FootprintOf(s))
	}
	return &u
}

// Completed returns the completed tasks that are remembered, the oldest first. The caller must not change the list, because all
// snapshots share it until the next task ends.
func (f *Framework) Completed() []*Task {
	if f.shared == nil {
		f.shared = slices.Clip(slices.Clone(f.completed))
	}
	return f.shared
}

// Unreachable returns the tasks that may return with their agent, in the order in which they
// became unreachable.
func (f *Framework) Unreachable() []*Task {
	if f.unreachable.Len() == 0 {
		return nil
	}
	all := make([]*Task, 0, f.unreachable.Len())
	for _, t := range f.unreachable.All() {
		all = append(all, t)
	}
	return all
}

// IsUnreachable reports whether a task is remembered as unreachable.
func (f *Framework) IsUnreachable(id ids.TaskID) bool { return f.unreachable.Has(id) }

// addCompleted adds a completed task of f.
func (m *memory) addCompleted(f *Framework, t *Task) {
	t = t.shorten()
	f.completed, f.shared = append(f.completed, t), nil
	m.add(f, t.Bytes)
	if len(f.completed) > m.maxCompleted {
		m.removeOldestCompleted(f)
	}
	m.evict()
}

// addUnreachable adds an unreachable task of f.
func (m *memory) addUnreachable(f *Framework, t *Task) {
	m.removeUnreachable(f, t.ID)
	t = t.shorten()
	m.add(f, t.Bytes)
	if evicted := f.unreachable.Put(t.ID, t); evicted != nil { // The map holds at most Config.MaxUnreachable tasks.
		m.add(f, -evicted.Value.Bytes)
	}
	m.evict()
}

// removeUnreachable removes a task from the unreachable ones of f, if it is there.
func (m *memory) removeUnreachable(f *Framework, id ids.TaskID) {
	if t, ok := f.unreachable.Get(id); ok {
		m.add(f, -t.Bytes)
		f.unreachable.Remove(id)
	}
}

// removeOldestCompleted removes the oldest completed task of f. There must be one.
func (m *memory) removeOldestCompleted(f *Framework) {
	m.add(f, -f.completed[0].Bytes)
	f.completed[0] = nil // Let the task be garbage collected.
	f.completed, f.shared = f.completed[1:], nil
}

// forget stops counting the remembered tasks of f against the memory limit. It leaves the tasks in
// f, which the caller must discard.
func (m *memory) forget(f *Framework) { m.add(f, -f.remembered.Bytes()) }

// evict removes remembered tasks until the rest fit the memory limit. It takes them from the account that uses the
// most memory, completed tasks before unreachable ones.
func (m *memory) evict() {
	for largest := m.bytes.NextToEvict(); largest != nil; largest = m.bytes.NextToEvict() {
		if f := largest.Key.frameworks.NextToEvict().Key; len(f.completed) > 0 {
			m.removeOldestCompleted(f)
		} else {
			m.removeUnreachable(f, f.unreachable.Oldest())
		}
	}
}
