package pods

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/intake"
	"mezzo/api/views"
	"mezzo/api/web"
	"mezzo/client"
	"mezzo/client/sandbox"
	"mezzo/components/inprocess"
	"mezzo/components/pods/history"
	"mezzo/components/pods/object"
	"mezzo/components/pods/translate"
	"mezzo/internal/httpcall"
)

// log answers with the output of a pod. It reads the output through the master's relay, as the caller.
func (q *request) log() error {
	pod := q.get(q.key)
	if pod == nil {
		return q.key.NotFound()
	}
	out, err := q.newLogWriter(pod.Object)
	if err != nil {
		return err
	}
	done, err := q.term.logs.Open(guard.Account(q.r.Context()))
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithCancel(q.r.Context())
	defer cancel()
	intake.EndTurn(ctx)
	ended := make(chan struct{})
	go q.superviseLog(ctx, pod, sync.OnceFunc(func() { close(ended) }), cancel)
	_ = http.NewResponseController(q.w).SetReadDeadline(time.Time{}) // the stream lasts longer than the server's read deadline
	agent := &views.Agent{ID: pod.Launch.Agent, Host: pod.Object.Spec.NodeName, Address: inprocess.Addr}
	files, err := sandbox.Find(ctx, q.relayTo(agent.ID), agent, pod.Launch.Framework, translate.JobID(pod.Object))
	switch {
	case errors.Is(err, sandbox.ErrDenied):
		return object.Refuse(http.StatusForbidden, "%s", err.Error())
	case client.IsTransient(err):
		return object.Refuse(http.StatusServiceUnavailable, "%s", errs.Text(err))
	case err != nil:
		return object.Refuse(http.StatusBadRequest, "%s", errs.Text(err))
	}
	q.w.Header().Set("Content-Type", "text/plain")
	q.w.Header().Set("X-Content-Type-Options", "nosniff") // a browser must not run what a task has printed
	output := files.Output(out, out)
	if err = output.Drain(ctx); err == nil {
		err = out.release()
	}
	if err == nil && q.isTrue("follow") {
		err = output.Follow(ctx, ended)
	}
	if err == nil || errors.Is(err, errEnough) {
		return nil
	}
	if out.begun {
		panic(http.ErrAbortHandler) // half a log must not look complete
	}
	return err
}

// maxRelayedBytes limits one answer of an agent. The agent's reservations alone may take half of this limit.
const maxRelayedBytes = 8 << 20

// relayTo returns a client whose requests reach an agent.
func (q *request) relayTo(agent string) *http.Client {
	bounded := q.term.master
	bounded.MaxAnswerBytes = maxRelayedBytes
	master := bounded.HTTP(func(context.Context) (access.Caller, error) { return q.caller, nil })
	return httpcall.Direct(httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		r.URL.Path = web.RelayPath + "/" + agent + r.URL.Path
		return master.Transport.RoundTrip(r)
	}))
}

// superviseLog calls abort if the caller may no longer read. It calls ended at each poll once the pod has ended or is gone.
func (q *request) superviseLog(ctx context.Context, pod *history.Revision, ended, abort func()) {
	tick := time.NewTicker(sandbox.FollowInterval)
	defer tick.Stop()
	for ctx.Err() == nil && q.stillAllowed() {
		if now := q.get(q.key); now == nil || now.Object.Metadata.UID != pod.Object.Metadata.UID || now.Object.Status.Ended() {
			ended()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	abort()
}

// maxTailBytes limits the output among which tailLines looks for the last lines.
const maxTailBytes = 1 << 20

var errEnough = errors.New("the log has reached limitBytes")

// logWriter applies the parameters of a request for a log.
type logWriter struct {
	w     http.ResponseWriter
	lines int64  // the value of tailLines; negative if that parameter is not set, and after release
	held  []byte // the end of the output so far, while lines is not negative
	room  int64  // how many more bytes limitBytes allows
	begun bool   // the answer has begun
}

// newLogWriter checks the parameters, and that the pod has a log.
func (q *request) newLogWriter(pod *object.Object) (*logWriter, error) {
	for _, name := range []string{"previous", "timestamps", "sinceSeconds", "sinceTime"} {
		if q.isTrue(name) {
			return nil, object.Refuse(http.StatusBadRequest, "mezzo does not support the parameter %s; use `mezzo logs`", name)
		}
	}
	l := &logWriter{w: q.w, lines: -1, room: math.MaxInt64}
	for name, into := range map[string]*int64{"tailLines": &l.lines, "limitBytes": &l.room} {
		if text := q.query.Get(name); text != "" {
			var err error
			if *into, err = strconv.ParseInt(text, 10, 64); err != nil || *into < 0 {
				return nil, object.Refuse(http.StatusBadRequest, "%s: %.50q is not a number from 0", name, text)
			}
		}
	}
	name := pod.Spec.Containers[0].Name
	if asked := q.query.Get("container"); cmp.Or(asked, name) != name {
		return nil, object.Refuse(http.StatusBadRequest, "container %.70s is not valid for pod %s", asked, pod.Metadata.Name)
	}
	if pod.Status.Phase == object.Pending || pod.Status.StartTime.IsZero() || pod.Spec.NodeName == "" {
		return nil, object.Refuse(http.StatusBadRequest, "container %q in pod %q has not started", name, pod.Metadata.Name)
	}
	return l, nil
}

func (l *logWriter) Write(b []byte) (int, error) {
	if l.lines >= 0 {
		l.held = append(l.held, b...)
		l.held = l.held[max(0, len(l.held)-maxTailBytes):]
		return len(b), nil
	}
	l.begun = true
	n, err := l.w.Write(b[:min(int64(len(b)), l.room)])
	if l.room -= int64(n); l.room == 0 {
		return n, errEnough
	}
	return n, cmp.Or(err, http.NewResponseController(l.w).Flush())
}

// release writes the last l.lines lines of the buffered output. After that, Write no longer buffers.
func (l *logWriter) release() error {
	start := len(l.held)
	for ; l.lines > 0 && start > 0; l.lines-- {
		start = bytes.LastIndexByte(l.held[:start-1], '\n') + 1
	}
	last := l.held[start:]
	l.lines, l.held = -1, nil
	_, err := l.Write(last)
	return err
}
