package pods

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/client/inprocess"
	"mezzo/client/sandbox"
	"mezzo/internal/httpcall"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/orchestrator/pods/translate"
)

// log answers with the output of a pod. It reads the output through the master's relay, as the caller.
func (q *request) log() error {
	pod := q.get(q.key)
	if pod == nil {
		return q.key.NotFound()
	}
	output, limitBytes, err := q.podLog(pod)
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
	supervise.Go(ctx, func() {
		watch := func() error { q.superviseLog(ctx, pod, sync.OnceFunc(func() { close(ended) }), cancel); return nil }
		if supervise.Catch(ctx, watch) != nil {
			cancel()
		}
	})
	_ = http.NewResponseController(q.w).SetReadDeadline(time.Time{}) // the stream lasts longer than the server's read deadline
	q.w.Header().Set("Content-Type", "text/plain")
	q.w.Header().Set("X-Content-Type-Options", "nosniff") // a browser must not run what a task has printed
	out := &logWriter{w: q.w, room: limitBytes}
	stdout, stderr := &lineWriter{w: out}, &lineWriter{w: out}
	output.Stdout, output.Stderr = stdout, stderr
	if err = output.Drain(ctx); err == nil && q.isTrue("follow") {
		if _, err = out.Write(nil); err == nil { // send the header, even if there is no output yet
			err = output.Follow(ctx, ended)
		}
	}
	if err == nil {
		err = endLines(stdout, stderr)
	}
	if err == nil && output.Missing() != "" {
		_ = http.NewResponseController(q.w).Flush() // the client gets what there is
		err = errors.New("the output is incomplete: " + output.Missing())
	}
	switch {
	case err == nil || errors.Is(err, errEnough):
		return nil
	case out.begun:
		panic(http.ErrAbortHandler) // half a log must not look complete
	case errors.Is(err, errs.Forbidden):
		return object.Refuse(http.StatusForbidden, "%s", errs.Text(err))
	case client.IsTransient(err):
		return object.Refuse(http.StatusServiceUnavailable, "%s", errs.Text(err))
	}
	return object.Refuse(http.StatusBadRequest, "%s", errs.Text(err))
}

// relayTo returns a client whose requests reach an agent.
func (q *request) relayTo(agent string) *http.Client {
	master := q.term.master.HTTP(func(context.Context) (access.Caller, error) { return q.caller, nil })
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

// podLog checks the parameters, and that the pod has a log. It returns that log without its writers, and the parameter limitBytes.
func (q *request) podLog(pod *history.Revision) (l *sandbox.Log, limitBytes int64, err error) {
	refuse := func(format string, args ...any) (*sandbox.Log, int64, error) {
		return nil, 0, object.Refuse(http.StatusBadRequest, format, args...)
	}
	if q.isTrue("previous") {
		return refuse("mezzo does not support the parameter previous; use `mezzo logs`")
	}
	l = &sandbox.Log{
		HTTP: q.relayTo(pod.Launch.Agent), Agent: inprocess.Addr, Framework: pod.Launch.Framework, Task: translate.JobID(pod.Object),
	}
	lines, seconds, limitBytes := int64(-1), int64(-1), int64(math.MaxInt64)
	for name, into := range map[string]*int64{"tailLines": &lines, "sinceSeconds": &seconds, "limitBytes": &limitBytes} {
		if text := q.query.Get(name); text != "" {
			if *into, err = strconv.ParseInt(text, 10, 64); err != nil || *into < 0 {
				return refuse("%s: %.50q is not a number from 0", name, text)
			}
		}
	}
	if lines >= 0 {
		l.Tail = &lines
	}
	switch text := q.query.Get("sinceTime"); {
	case text != "" && seconds >= 0:
		return refuse("give either sinceTime or sinceSeconds")
	case text != "":
		if l.Since, err = time.Parse(time.RFC3339, text); err != nil {
			return refuse("sinceTime: %.50q is not a time such as 2026-01-31T08:00:00Z", text)
		}
	case seconds >= 0:
		l.Since = time.Now().Add(-time.Duration(min(seconds, math.MaxInt32)) * time.Second)
	}
	if q.isTrue("timestamps") {
		l.Prefix = distinctStamps()
	}
	o := pod.Object
	name := o.Spec.Containers[0].Name
	if asked := q.query.Get("container"); cmp.Or(asked, name) != name {
		return refuse("container %.70s is not valid for pod %s", asked, o.Metadata.Name)
	}
	if o.Status.Phase == object.Pending || o.Status.StartTime.IsZero() || o.Spec.NodeName == "" {
		return refuse("container %q in pod %q has not started", name, o.Metadata.Name)
	}
	return l, limitBytes, nil
}

// distinctStamps returns a function that returns the timestamp of each line in turn. Lines that have arrived together get times that
// are a nanosecond apart. Dagster takes lines with the same timestamp for one, and would lose its messages among them.
func distinctStamps() func(arrived time.Time) string {
	var last time.Time
	var offset time.Duration
	return func(arrived time.Time) string {
		offset++
		if !arrived.Equal(last) {
			last, offset = arrived, 0
		}
		return arrived.Add(offset).UTC().Format("2006-01-02T15:04:05.000000000Z ")
	}
}

// maxLineBytes limits the beginning of a line that a lineWriter keeps.
const maxLineBytes = 64 << 10

// lineWriter passes on whole lines of one stream, as Kubernetes does. Otherwise a line of the other stream could begin in the middle of
// one, where no program would recognize it.
type lineWriter struct {
	w    io.Writer
	rest []byte // the beginning of the next line
}

func (l *lineWriter) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	end := bytes.LastIndexByte(b, '\n') + 1 // in b
	if tail := len(b) - end; end > 0 && tail <= maxLineBytes {
		return len(b), l.pass(len(l.rest) - tail)
	}
	if len(l.rest) > maxLineBytes {
		return len(b), l.pass(len(l.rest))
	}
	return len(b), nil
}

// pass writes the first n bytes of l.rest.
func (l *lineWriter) pass(n int) (err error) {
	if n > 0 {
		_, err = l.w.Write(l.rest[:n])
		l.rest = bytes.Clone(l.rest[n:])
	}
	return err
}

// endLines writes the incomplete last lines of both streams.
func endLines(first, second *lineWriter) error {
	if len(first.rest) > 0 && len(second.rest) > 0 {
		first.rest = append(first.rest, '\n')
	}
	if err := first.pass(len(first.rest)); err != nil {
		return err
	}
	return second.pass(len(second.rest))
}

var errEnough = errors.New("the log has reached limitBytes")

// logWriter writes the answer to a request for a log.
type logWriter struct {
	w     http.ResponseWriter
	room  int64 // how many more bytes limitBytes allows
	begun bool  // the answer has begun
}

func (l *logWriter) Write(b []byte) (int, error) {
	l.begun = true
	n, err := l.w.Write(b[:min(int64(len(b)), l.room)])
	if l.room -= int64(n); l.room == 0 {
		return n, errEnough
	}
	return n, cmp.Or(err, http.NewResponseController(l.w).Flush())
}
