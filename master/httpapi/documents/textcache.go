package documents

import (
	"slices"
	"sync"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// textCache caches the encoded form ("text") of tasks, executors and agents in one format, so that a
// Writer has to encode only those that changed since the previous document.
type textCache struct {
	format *Format

	mu        sync.Mutex // held while a document is written
	tasks     map[*v1.Task]cacheEntry[*workload.Task]
	executors map[*v1.ExecutorInfo]cacheEntry[*workload.Executor]
	agents    map[ids.AgentID]cacheEntry[*core.Agent]
	gone      cacheEntry[[]ids.AgentID] // the text is a whole field
	idle      *time.Timer               // clears the cache if no document is written for textTTL
	added     int64                     // the bytes of memory of the tasks and executors that were encoded since the last sweep
}

// cacheEntry holds a value and its encoding as a list element, which in JSON includes a leading comma.
type cacheEntry[V any] struct {
	value V
	text  []byte
}

const (
	// minTexts is the number of entries that the cache may hold however small the cluster is. It is low because
	// each stale entry keeps its task in memory, which takes about 10 KB.
	minTexts = 32
	// sweepBytes is the value of textCache.added at which the cache removes its stale entries. Limiting the number of entries
	// does not limit their memory, because a tenant can replace large tasks beside many small ones.
	sweepBytes = 64 << 20
	// textTTL is how long entries are kept after the last document in their format was written.
	textTTL = 5 * time.Minute
)

func newTextCache(f *Format) *textCache {
	c := &textCache{format: f}
	c.idle = time.AfterFunc(textTTL, c.lockAndClear)
	c.clear()
	return c
}

// write builds a document by calling the function body, and returns the document and its size in bytes.
//
// total is the number of tasks, executors and agents in the whole cluster. write clears the cache when it is much larger
// than total, because many entries are then stale.
func (c *textCache) write(total int, body func(*Writer)) (Text, int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle.Reset(textTTL)
	w := &Writer{texts: c}
	if c.format.Protobuf {
		body(w)
	} else {
		w.enclose("{", "}", func() { body(w) })
	}
	if len(c.tasks)+len(c.executors)+len(c.agents) > total+total/2+minTexts {
		c.clear()
	}
	if w.err != nil {
		return nil, 0, w.err
	}
	return w.text, w.size, nil
}

// sweepIfDue evicts the tasks and executors that are not in s, once c.added reaches sweepBytes. s must cover the whole cluster.
func (c *textCache) sweepIfDue(s *core.Snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.added < sweepBytes {
		return
	}
	tasks, executors, agents := c.tasks, c.executors, c.agents
	c.clear()
	c.agents = agents
	for _, f := range slices.Concat(s.Frameworks, s.Completed) {
		for _, t := range slices.Concat(f.Tasks, f.Unreachable, f.Completed) {
			if entry, ok := tasks[t.Info]; ok && (entry.value == t || sameTask(entry.value, t)) {
				c.tasks[t.Info] = entry
			}
		}
	}
	for _, x := range s.Executors {
		if entry, ok := executors[x.Info]; ok {
			c.executors[x.Info] = entry
		}
	}
}

// lockAndClear empties the cache when the idle timer fires.
func (c *textCache) lockAndClear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clear()
}

func (c *textCache) clear() {
	c.added = 0
	c.tasks = map[*v1.Task]cacheEntry[*workload.Task]{}
	c.executors = map[*v1.ExecutorInfo]cacheEntry[*workload.Executor]{}
	c.agents = map[ids.AgentID]cacheEntry[*core.Agent]{}
}

// task returns the encoding of t, from the cache if possible. On failure it sets w.err and returns
// nil. The caller holds c.mu.
//
// The core never modifies a Task or Executor that is part of a Snapshot, but replaces it with a copy
// that has the same Info pointer. Info can therefore serve as the cache key, and an identical Task
// pointer means that nothing has changed.
func (c *textCache) task(w *Writer, t *workload.Task) []byte {
	entry, ok := c.tasks[t.Info]
	if ok && entry.value == t {
		return entry.text
	}
	if !ok || !sameTask(entry.value, t) {
		entry.text = w.element(c.format.Task(t))
		c.added += int64(len(entry.text)) + t.Footprint()
		if w.err != nil {
			return nil
		}
	}
	// Remember the new pointer even if the text is unchanged, so that the next lookup is fast.
	entry.value = t
	c.tasks[t.Info] = entry
	return entry.text
}

// executor is like the task method, for an executor.
func (c *textCache) executor(w *Writer, e *workload.Executor) []byte {
	entry, ok := c.executors[e.Info]
	if ok && entry.value == e {
		return entry.text
	}
	if !ok || !sameExecutor(entry.value, e) {
		entry.text = w.element(c.format.Executor(e))
		c.added += int64(len(entry.text)) + e.Footprint()
		if w.err != nil {
			return nil
		}
	}
	entry.value = e
	c.executors[e.Info] = entry
	return entry.text
}

// agent is like the task method, but has no shortcut for identical pointers, because each Snapshot
// holds its own copy of an agent.
func (c *textCache) agent(w *Writer, a *core.Agent) []byte {
	if entry, ok := c.agents[a.ID]; ok && sameAgent(entry.value, a) {
		return entry.text
	}
	text := w.element(c.format.Agent(a))
	if w.err != nil {
		return nil
	}
	clone := *a                           // copy, because the pointer would keep all agents of its Snapshot in memory
	clone.Usage, clone.Sampled = nil, nil // sameAgent ignores usage, so don't retain it
	c.agents[a.ID] = cacheEntry[*core.Agent]{&clone, text}
	return text
}

// sameTask reports whether two tasks with the same Info look the same in documents, which
// don't show a task's usage. Like sameExecutor and sameAgent, it must compare every mutable field that
// a Format encodes, or clients will get stale data.
func sameTask(a, b *workload.Task) bool {
	return a.State == b.State && a.Agent == b.Agent && a.UpdateState == b.UpdateState && slices.Equal(a.UpdateUUID, b.UpdateUUID) &&
		slices.Equal(a.Statuses, b.Statuses) && a.Resources.Equal(b.Resources)
}

// sameExecutor reports whether two executors with the same Info look the same in documents.
func sameExecutor(a, b *workload.Executor) bool {
	return a.Agent == b.Agent && a.Resources.Equal(b.Resources)
}

// sameAgent reports whether two agents look the same in documents. It compares pointers to
// messages, because the core replaces the messages in an agent and never changes them.
func sameAgent(a, b *core.Agent) bool {
	return a.ID == b.ID && a.Info == b.Info && a.Version == b.Version && a.Address == b.Address && a.IP == b.IP &&
		slices.Equal(a.Capabilities, b.Capabilities) && a.Connected == b.Connected && a.Suspect == b.Suspect &&
		a.Deactivated == b.Deactivated && a.Drain == b.Drain && a.DrainStarted.Equal(b.DrainStarted) &&
		a.Unavailability == b.Unavailability && a.Disk == b.Disk &&
		a.Registered.Equal(b.Registered) && a.Reregistered.Equal(b.Reregistered) && slices.Equal(a.Conditions, b.Conditions) &&
		a.Total.Equal(b.Total) && a.Used.Equal(b.Used) && a.Offered.Equal(b.Offered)
}
