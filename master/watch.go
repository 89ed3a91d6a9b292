package master

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/codec"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/errs"
	"mezzo/master/core"
	"mezzo/master/outbox"
)

// A watcher is an operator's client that has sent SUBSCRIBE: it gets the whole state, and then
// an event for each change. Events are filtered by ACL on the watcher's own goroutine, which keeps
// that work off the loop.

var errTooManyWatchers = fmt.Errorf("evicted by a newer subscriber; raise --max_operator_event_stream_subscribers: %w", errs.Exhausted)

// watcherQueue holds the events that have not yet been sent to one watcher.
type watcherQueue struct {
	*outbox.Queue[*watcherEvent]
	principal string // the principal of the watcher; empty if it did not log in
}

func newWatcherQueues() *outbox.Group[*watcherEvent] {
	return &outbox.Group[*watcherEvent]{Size: func(ev *watcherEvent) int { return ev.size }}
}

// watcherEvent is an event shared by all watchers. It is encoded lazily, at most once per format.
type watcherEvent struct {
	change         core.Effect // what the event reports; nil for a heartbeat
	size           int         // the event's size in protobuf, in bytes
	json, protobuf func() ([]byte, error)
}

func newWatcherEvent(change core.Effect, ev *master.Event) *watcherEvent {
	encode := func(c codec.Codec) func() ([]byte, error) {
		return sync.OnceValues(func() ([]byte, error) { return c.Marshal(ev) })
	}
	return &watcherEvent{change: change, size: proto.Size(ev), json: encode(codec.JSON), protobuf: encode(codec.Protobuf)}
}

func (ev *watcherEvent) encoded(c codec.Codec) ([]byte, error) {
	if c == codec.JSON {
		return ev.json()
	}
	return ev.protobuf()
}

// watchers holds the queues of all watchers. Only the loop may use it, except for reading count.
type watchers struct {
	limit         int             // largest allowed number of queues
	subscriptions int             // SUBSCRIBE calls that have not ended, including those whose queue was dropped
	queues        []*watcherQueue // oldest first
	count         atomic.Int64    // number of queues, for metrics
}

// add subscribes q to all future events. If that exceeds the limit, the principal with the most
// watchers loses its oldest one, so that a tenant cannot displace the watchers of others.
func (w *watchers) add(q *watcherQueue) {
	w.queues = append(w.queues, q)
	for len(w.queues) > w.limit {
		count := map[string]int{}
		for _, other := range w.queues {
			count[other.principal]++
		}
		// MaxFunc returns the first of several maximal elements, which is the oldest.
		oldest := slices.MaxFunc(w.queues, func(a, b *watcherQueue) int { return count[a.principal] - count[b.principal] })
		oldest.Abort(errTooManyWatchers)
		w.remove(oldest)
	}
	w.count.Store(int64(len(w.queues)))
}

func (w *watchers) remove(q *watcherQueue) {
	for i, other := range w.queues {
		if other == q {
			w.queues = append(w.queues[:i:i], w.queues[i+1:]...)
			break
		}
	}
	w.count.Store(int64(len(w.queues)))
}

// send queues the event for effect e to all watchers, and drops watchers whose queue is full.
func (w *watchers) send(e core.Effect) {
	if len(w.queues) == 0 {
		return
	}
	reported := eventOf(e)
	if reported == nil {
		return
	}
	ev, kept := newWatcherEvent(e, reported), w.queues[:0]
	for _, q := range w.queues {
		if q.Push(ev) {
			kept = append(kept, q)
		} else {
			q.Abort(errSlow)
		}
	}
	clear(w.queues[len(kept):])
	w.queues = kept
	w.count.Store(int64(len(w.queues)))
}

func (w *watchers) close() {
	for _, q := range w.queues {
		q.Close(nil)
	}
}

// eventOf converts an effect to an event of the operator API. It returns nil if watchers are not
// notified of the effect.
func eventOf(e core.Effect) *master.Event {
	switch e := e.(type) {
	case core.TaskAdded:
		return &master.Event{Type: master.Event_TASK_ADDED.Enum(), TaskAdded: &master.Event_TaskAdded{Task: e.Task.Proto()}}
	case core.TaskUpdated:
		return &master.Event{Type: master.Event_TASK_UPDATED.Enum(), TaskUpdated: &master.Event_TaskUpdated{
			FrameworkId: e.Task.Info.FrameworkId, Status: e.Task.Latest(), State: e.Task.State.Enum(),
		}}
	case core.AgentAdded:
		return &master.Event{Type: master.Event_AGENT_ADDED.Enum(), AgentAdded: &master.Event_AgentAdded{Agent: showAgent(&e.Agent)}}
	case core.AgentRemoved:
		return &master.Event{Type: master.Event_AGENT_REMOVED.Enum(), AgentRemoved: &master.Event_AgentRemoved{AgentId: e.Agent.ID.Proto()}}
	case core.FrameworkAdded:
		return &master.Event{
			Type: master.Event_FRAMEWORK_ADDED.Enum(), FrameworkAdded: &master.Event_FrameworkAdded{Framework: showFramework(&e.Framework)},
		}
	case core.FrameworkUpdated:
		return &master.Event{
			Type:             master.Event_FRAMEWORK_UPDATED.Enum(),
			FrameworkUpdated: &master.Event_FrameworkUpdated{Framework: showFramework(&e.Framework)},
		}
	case core.FrameworkRemoved:
		return &master.Event{Type: master.Event_FRAMEWORK_REMOVED.Enum(), FrameworkRemoved: &master.Event_FrameworkRemoved{FrameworkInfo: e.Info}}
	}
	return nil
}

// watch serves an operator's SUBSCRIBE call until either side ends it.
func (m *Master) watch(w http.ResponseWriter, r *http.Request, out codec.Codec) {
	caller := guard.Caller(r.Context())
	release, err := m.limiter.open(caller.Principal) // counts against the principal's limit on open streams
	if err != nil {
		fail(w, err)
		return
	}
	defer release()
	l := m.loop()
	events := &watcherQueue{Queue: m.toWatchers.NewQueue(), principal: caller.Principal}
	defer events.Abort(nil)
	v, err := l.subscribeWatcher(events)
	if err != nil {
		fail(w, err)
		return
	}
	defer func() { _ = l.send(request{unwatch: true, watcher: events}) }()
	s := &watcherStream{openStream(w, out), m.guard, caller}
	first, err := m.documentOf(r.Context(), v, v1Formats[out], "SUBSCRIBED", writeSubscribed)
	if err == nil {
		err = s.writeEncoded(first.Bytes())
	}
	if err == nil {
		err = s.heartbeat() // at once, as in Mesos
	}
	if err == nil {
		err = serve(r, events.Queue, s, heartbeatInterval)
	}
	switch {
	case errors.Is(err, errs.Exhausted):
		m.log.Warn("operator's subscription ended", "peer", r.RemoteAddr, "err", err)
	case err != nil:
		m.log.Debug("operator's subscription gone", "peer", r.RemoteAddr, "err", err)
	}
}

// watcherStream writes the events of one subscription.
type watcherStream struct {
	*stream
	guard  *guard.Guard // provides the current ACLs
	caller access.Caller
}

// event sends ev if the caller may see it. AGENT_ADDED is encoded separately for a caller that may
// not see all roles.
func (s *watcherStream) event(ev *watcherEvent) error {
	policy := s.guard.Policy()
	if !seesChange(policy, s.caller, ev.change) {
		return nil
	}
	if added, ok := ev.change.(core.AgentAdded); ok && !policy.AllowsAllObjects(s.caller, access.ViewRoles) {
		hideReservedOn(&added.Agent, hiddenRoles(policy, s.caller)) // added is a copy, so other watchers are unaffected
		return s.write(eventOf(added))
	}
	data, err := ev.encoded(s.codec)
	if err != nil {
		return err
	}
	return s.writeEncoded(data)
}

var heartbeatEvent = newWatcherEvent(nil, &master.Event{Type: master.Event_HEARTBEAT.Enum()})

func (s *watcherStream) heartbeat() error { return s.event(heartbeatEvent) }

// writeEndReason writes nothing: the operator API has no error event.
func (s *watcherStream) writeEndReason(string) {}

// subscribeWatcher returns the current state and subscribes q to all later changes. If it succeeds,
// the caller must eventually send an unwatch request. It may be called from any goroutine.
func (l *loop) subscribeWatcher(q *watcherQueue) (*view, error) {
	answer := make(chan *view, 1)
	select {
	case l.inbox <- request{view: answer, watcher: q}:
	default:
		return nil, errBusy
	}
	select {
	case v := <-answer:
		return v, nil
	case <-l.done:
		return nil, errStopped
	}
}

// watch is the loop's side of subscribeWatcher. It makes the core report changes, and returns a view
// (snapshot) of the current state. Other readers may get a slightly stale view, but a watcher must
// not, because it would miss the changes made since.
func (l *loop) watch() *view {
	l.watchers.subscriptions++
	if l.watchers.subscriptions == 1 {
		l.apply(request{event: core.Watch{On: true}})
	}
	if v := l.cached.Load(); v != nil && v.step == l.steps.Load() { // the core has applied no event since v was made
		return v
	}
	return l.newView()
}

// unwatch removes q. When the last subscription ends, the core stops reporting changes.
func (l *loop) unwatch(q *watcherQueue) {
	l.watchers.remove(q)
	l.watchers.subscriptions--
	if l.watchers.subscriptions == 0 {
		l.apply(request{event: core.Watch{On: false}})
	}
}
