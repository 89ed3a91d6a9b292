package pods

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/limits/intake"
	"mezzo/internal/httpserve"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
)

func (q *request) read() error {
	found := q.get(q.key)
	if found == nil {
		return q.key.NotFound()
	}
	if found = q.visible(found)[0]; q.wantsTable() {
		answer(q.w, http.StatusOK, q.table(found.Object.Metadata.ResourceVersion, found))
	} else {
		answer(q.w, http.StatusOK, found.Text)
	}
	return nil
}

func (q *request) selector() (object.Selector, error) {
	fields := q.query.Get("fieldSelector")
	if q.key.Name != "" {
		fields = "metadata.name=" + q.key.Name
	}
	return object.ParseSelector(q.key.Kind, q.query.Get("labelSelector"), fields)
}

// readAll answers with all selected objects. It ignores the parameter limit, as Kubernetes's API allows.
func (q *request) readAll() error {
	s, err := q.selector()
	if err != nil {
		return err
	}
	if q.query.Get("continue") != "" || q.query.Get("resourceVersionMatch") == "Exact" {
		return object.Refuse(http.StatusGone, "mezzo lists only the latest objects, and all at once")
	}
	q.answerList(q.list(q.key.Kind, s))
	return nil
}

func (q *request) answerList(all []*history.Revision, last uint64) {
	if all = q.visible(all...); q.wantsTable() {
		httpserve.Respond(q.w, q.r, jsonType, q.table(strconv.FormatUint(last, 10), all...))
		return
	}
	kind, version := string(q.key.Kind), "v1"
	onlyMetadata := q.prefers("PartialObjectMetadataList")
	if onlyMetadata {
		kind, version = "PartialObjectMetadata", "meta.k8s.io/v1"
	}
	text := fmt.Appendf(nil, `{"kind":"%sList","apiVersion":"%s","metadata":{"resourceVersion":"%d"},"items":[`, kind, version, last)
	for i, one := range all {
		if i > 0 {
			text = append(text, ',')
		}
		if onlyMetadata {
			text = append(text, object.Encode(object.Object{Kind: object.Kind(kind), APIVersion: version, Metadata: one.Object.Metadata})...)
		} else {
			text = append(text, one.Text...)
		}
	}
	httpserve.Respond(q.w, q.r, jsonType, append(text, "]}"...))
}

// bookmarkInterval is how often an idle watch checks its caller's permission, and sends its position if the client wants that.
const bookmarkInterval = 10 * time.Second

// objectsPerStream is how many initial objects of a watch count as one extra stream. The charge ends once all of them are sent.
const objectsPerStream = 1024

// watch streams the changes of the selected objects. It has only a position in the history, so a slow client takes no memory,
// and delays no other. A client that falls too far behind gets the status 410, and lists again.
func (q *request) watch() error {
	s, err := q.selector()
	if err != nil {
		return err
	}
	position, timeout, err := q.watchParameters()
	if err != nil {
		return err
	}
	done, err := q.term.streams.Open(guard.Account(q.r.Context()))
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithTimeout(q.r.Context(), timeout)
	defer cancel()
	defer supervise.AfterDone(q.ctx, cancel)()
	var initial []uint64 // the numbers of revisions; a slow client must not keep the revisions alive
	if sends := q.isTrue("sendInitialEvents"); sends || position == 0 {
		var all []*history.Revision
		if all, position = q.list(q.key.Kind, s); sends || !q.query.Has("sendInitialEvents") {
			initial = make([]uint64, len(all))
			for i, one := range all {
				initial[i] = one.Number
			}
		}
	}
	extra := int64(len(initial) / objectsPerStream)
	if err := q.term.streams.Take(guard.Account(ctx), extra); err != nil {
		return err
	}
	refund := sync.OnceFunc(func() { q.term.streams.Add(guard.Account(ctx), -extra) })
	defer refund()
	intake.EndTurn(ctx)
	_ = http.NewResponseController(q.w).SetReadDeadline(time.Time{}) // the stream lasts longer than the server's read deadline
	q.w.Header().Set("Content-Type", jsonType)
	for _, number := range initial {
		if !q.pay(ctx, stepCost) || !q.stillAllowed() {
			return nil
		}
		var one *history.Revision
		supervise.Locked(q.mu.RLocker(), func() { one = q.history.Numbered(number) })
		if one == nil {
			q.sendExpired(position)
			return nil
		}
		if !q.sendPaid(ctx, "ADDED", one, one.Text) {
			return nil
		}
	}
	refund()
	if q.isTrue("sendInitialEvents") {
		q.bookmark(position, map[string]string{"k8s.io/initial-events-end": "true"})
	}
	q.stream(ctx, s, position)
	return nil
}

func (q *request) watchParameters() (position uint64, timeout time.Duration, err error) {
	var numbers [2]uint64
	for i, name := range []string{"resourceVersion", "timeoutSeconds"} {
		if text := q.query.Get(name); text != "" {
			if numbers[i], err = strconv.ParseUint(text, 10, 64); err != nil {
				return 0, 0, object.Refuse(http.StatusBadRequest, "%s: %.50q is not a number", name, text)
			}
		}
	}
	const longest = 24 * 60 * 60
	if numbers[1] == 0 || numbers[1] > longest {
		numbers[1] = longest
	}
	return numbers[0], time.Duration(numbers[1]) * time.Second, nil
}

// stream sends the changes after a position, until the client must open another watch.
func (q *request) stream(ctx context.Context, s object.Selector, position uint64) {
	tick := time.NewTicker(bookmarkInterval)
	defer tick.Stop()
	for q.pay(ctx, stepCost) && q.stillAllowed() {
		var c history.Change
		var known bool
		var changed chan struct{}
		supervise.Locked(q.mu.RLocker(), func() {
			c, known = q.history.After(position)
			changed = q.changed
		})
		switch {
		case !known:
			q.sendExpired(position)
			return
		case c.After != nil:
			position++
			if c.After.Object.Kind != q.key.Kind {
				continue
			}
			if event, text := c.Event(s); event != "" && !q.sendPaid(ctx, event, c.After, text) {
				return
			}
			continue
		case http.NewResponseController(q.w).Flush() != nil:
			return
		}
		select {
		case <-changed:
		case <-tick.C:
			if q.isTrue("allowWatchBookmarks") {
				q.bookmark(position, nil)
			}
		case <-ctx.Done():
		}
	}
}

// Estimates of the CPU time of a watch. A clock would also count the wait for a slow client.
const (
	stepCost = 20 * time.Microsecond // to wake up, or to look at one change
	byteCost = 4 * time.Nanosecond   // to encrypt and send
)

// pay charges the caller's account for the work of a watch, and waits while that account is beyond its share. So thousands of
// watches of one busy namespace slow down only each other. It returns false if the watch is over.
func (q *request) pay(ctx context.Context, cost time.Duration) bool {
	now, account := time.Now(), guard.Account(ctx)
	q.term.watchTime.Spend(now, account, int64(cost))
	if delay := q.term.watchTime.Delay(now, account); delay > 0 {
		return http.NewResponseController(q.w).Flush() == nil && pause.For(ctx, delay) == nil
	}
	return ctx.Err() == nil
}

// sendPaid sends an object's event, and charges the account for it. The wait is left to the next call of pay: during a wait here,
// text would stay in memory, and the account pays for that memory only during a Write.
// A client that wants a table gets the row of r instead of text.
func (q *request) sendPaid(ctx context.Context, event string, r *history.Revision, text []byte) bool {
	if q.wantsTable() {
		text = q.table(r.Object.Metadata.ResourceVersion, q.visible(r)...)
	} else {
		text = q.visibleText(text)
	}
	q.term.watchTime.Spend(time.Now(), guard.Account(ctx), int64(byteCost)*int64(len(text)))
	return q.send(event, text)
}

func (q *request) sendExpired(position uint64) {
	q.send("ERROR", object.Encode(object.Refuse(http.StatusGone, "too old resource version: %d", position)))
}

// jobCheckInterval is how often a stream checks the job of a driver's token. Each check is a request to the team's scheduler.
const jobCheckInterval = bookmarkInterval / 2

// stillAllowed reports whether a stream may go on. Only one goroutine of a request may call it.
func (q *request) stillAllowed() bool {
	if q.ctx.Err() != nil || q.driver.check() != nil || q.term.authorize(q.caller, access.ViewServices, q.team) != nil {
		return false
	}
	if q.driver == nil || time.Since(q.jobChecked) < jobCheckInterval {
		return true
	}
	q.jobChecked = time.Now()
	return q.driver.checkJob(q.r.Context()) == nil // any error ends the stream, because the token's holder can cause errors
}

// send writes an event, and reports whether the client is still there.
func (q *request) send(event string, text []byte) bool {
	for _, part := range [][]byte{[]byte(`{"type":"` + event + `","object":`), text, []byte("}\n")} { // all watches share text
		if _, err := q.w.Write(part); err != nil {
			return false
		}
	}
	return true
}

func (q *request) bookmark(position uint64, annotations map[string]string) {
	m := object.Meta{ResourceVersion: strconv.FormatUint(position, 10), Annotations: annotations}
	q.send("BOOKMARK", object.Encode(object.Object{Kind: q.key.Kind, APIVersion: "v1", Metadata: m}))
}
