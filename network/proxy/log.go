package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/network/proxy/sitelog"
)

// configureLogs divides an eighth of the memory budget among the logs: equally among the teams, and then among each team's sites.
func (s *server) configureLogs(t *table, listed []ingress.Site) {
	ofTeam := map[string]int{}
	for _, l := range listed {
		ofTeam[l.Principal]++
	}
	entries := int(s.budget.limit / 8 / sitelog.EntryBytes)
	for _, l := range listed {
		t.sites[l.Name].log.Configure(entries/len(ofTeam)/ofTeam[l.Principal], l.Options.NoRequestLog)
	}
}

// record adds the finished exchange to the log of the site that its request has named.
func (x *exchange) record(named *site) {
	now := time.Now()
	e := sites.LogEntry{
		Time: now.UTC(), Visitor: x.visitor.String(), Method: x.in.Method, Path: x.in.URL.EscapedPath(), Status: x.status,
		DurationSeconds: float64(now.Sub(x.cost.began).Microseconds()) / 1e6,
	}
	if strings.Contains(x.in.URL.RawPath, "#") { // package http takes a fragment for a part of the path, and escapes it
		e.Path, _, _ = strings.Cut(e.Path, "%23")
	}
	if x.backend != nil {
		e.Backend, e.Replica = x.backend.address, *x.backend.task.Load()
	}
	// What a visitor has done wrong is no error of the proxy. Otherwise any visitor could push the real errors out.
	isError := x.cause != nil && x.status >= http.StatusInternalServerError
	switch {
	case x.cost.wasEvicted.Load(): // the eviction has an entry of its own
		e.Error = "the proxy has evicted the request"
	case isError && errors.Is(x.cause, io.EOF):
		e.Error = "the backend has closed the connection without a response"
	case x.cause != nil:
		e.Error = x.cause.Error()
	case x.download.err != nil && x.upload.isBroken():
		e.Error = "the visitor has broken off its request"
	case x.download.err != nil && !errors.Is(x.download.err, context.Canceled):
		e.Error, isError = "the backend has broken off its response: "+x.download.err.Error(), true
	}
	named.log.Add(e, isError)
}

// download is the body of a backend's response.
type download struct {
	io.ReadCloser
	err error // of a Read that has failed
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		d.err = err
	}
	return n, err
}

// readLog answers a query. The log is empty unless the site belongs to the query's principal.
func (s *server) readLog(q *ingress.LogQuery) *sites.Log {
	if found := s.table.Load().sites[q.Name]; found != nil && found.principal == q.Principal {
		return new(found.log.Read(q.LogQuery))
	}
	return &sites.Log{}
}

// logCall is a call of Keeper.ReadLog that waits for Run.
type logCall struct {
	query  ingress.LogQuery
	result chan *sites.Log // gets nil if no process has answered; it has a capacity of one
}

// ReadLog returns a part of a site's log.
//
// Errors: errs.Unavailable.
func (k *Keeper) ReadLog(ctx context.Context, q ingress.LogQuery) (*sites.Log, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	call := logCall{q, make(chan *sites.Log, 1)}
	select {
	case k.logCalls <- call:
		if log := <-call.result; log != nil {
			return log, nil
		}
	case <-ctx.Done():
	}
	return nil, fmt.Errorf("its HTTPS proxy does not answer; `mezzo sites` says why: %w", errs.Unavailable)
}

func (k *Keeper) answer(ctx context.Context, call logCall) {
	var s status
	if c := k.current(); c != nil {
		s, _ = k.send(ctx, c, order{Table: k.table.Load(), Log: &call.query}, syncTimeout) // after an error, s has no log
	}
	call.result <- s.Log
}
