package guard

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/teams"
)

// Trail passes the entries of one machine to the cluster's audit trail. Package trail implements it.
type Trail interface {
	// Add queues records. It does not block.
	Add(...audit.Record)
	// Save is like Add, but waits a few seconds at most until the replicated log has the records. After that time, they are on this
	// machine's disk. isAtRisk is then true on a master that was leading.
	Save(...audit.Record) (isAtRisk bool)
}

// origin is what the audit trail needs to know about a request. Enter stores it in the request's context.
type origin struct {
	from      string                       // the client's address
	isRoutine bool                         // a component of this master has made the request, and not for a client that waits
	intent    atomic.Pointer[audit.Action] // see Intend
}

type originKey struct{}

// withOrigin returns r with its origin. A request that a component makes during a client's request has that client's address.
func (g *Guard) withOrigin(r *http.Request) *http.Request {
	o := &origin{from: g.clientOf(r)}
	if intake.IsInProcess(r.Context()) {
		outer, ok := r.Context().Value(originKey{}).(*origin)
		o.isRoutine = !ok || outer.isRoutine
		if ok {
			o.from = outer.from
		}
	}
	return r.WithContext(context.WithValue(r.Context(), originKey{}, o))
}

// clientOf returns the address of r's client. For a request that a master has passed on, that is the address which the master has signed.
func (g *Guard) clientOf(r *http.Request) string {
	if g.deps.Source != nil {
		if from := g.deps.Source(r); from != "" {
			return from
		}
	}
	if !remoteIP(r).IsValid() && !intake.IsInProcess(r.Context()) {
		return "local"
	}
	return remoteHost(r)
}

func (g *Guard) originOf(r *http.Request) *origin {
	if o, ok := r.Context().Value(originKey{}).(*origin); ok {
		return o
	}
	return &origin{from: g.clientOf(r)}
}

// From returns the address that the audit trail shows for r.
func (g *Guard) From(r *http.Request) string { return g.originOf(r).from }

// Intend says what r asks for, so that the entry of a refusal can name it.
func (g *Guard) Intend(r *http.Request, a audit.Action) { g.originOf(r).intent.Store(&a) }

// IsAudited reports whether the changes of r belong into the audit trail. Those of the scheduler and other components don't.
func (g *Guard) IsAudited(r *http.Request) bool {
	return !Caller(r.Context()).IsTeam() && !g.originOf(r).isRoutine
}

// Audit records changes that the caller of r has made. Call it before the answer, and hold no lock: it waits for the replicated log.
// If the leader can't store the entries, Audit aborts the request as a crash would, so that no acknowledged change lacks its entry.
func (g *Guard) Audit(r *http.Request, actions ...audit.Action) {
	if g.save(g.describe(r, audit.Changes, audit.OK, actions...)) {
		panic(http.ErrAbortHandler)
	}
}

// AuditJob is like Audit for a job or a pod. These have a share of their own, because a team can submit many.
func (g *Guard) AuditJob(r *http.Request, a audit.Action) {
	if g.save(g.describe(r, audit.Jobs, audit.OK, a)) {
		panic(http.ErrAbortHandler)
	}
}

// AuditLeaderless is like Audit, but never aborts. It is for requests that must work while no master leads.
func (g *Guard) AuditLeaderless(r *http.Request, outcome audit.Outcome, a audit.Action) {
	g.save(g.describe(r, audit.Changes, outcome, a))
}

// AuditFrequent records a call that a program may make for each of its tasks. It does not wait. Only a separate audit file gets a line,
// because the daemon's log describes each task already.
func (g *Guard) AuditFrequent(r *http.Request, outcome audit.Outcome, a audit.Action) {
	if g.IsAudited(r) {
		record := g.recordOf(r, Caller(r.Context()), audit.Frequent, outcome, a)
		if g.deps.Audit != nil {
			writeLine(g.lines, Caller(r.Context()).String(), record.Entry)
		}
		g.add(record)
	}
}

// AuditLogin records that c has logged in with r. method says how, such as "password".
func (g *Guard) AuditLogin(r *http.Request, c access.Caller, method, client string) {
	a := audit.Do("login", "account", c.Owner()).With("method", method).With("client", client)
	record := g.recordOf(r, c, audit.Logins, audit.OK, a)
	writeLine(g.lines, c.String(), record.Entry)
	g.save([]audit.Record{record})
}

// AuditEvent records what has happened without a request of a client, such as an edit of a master's files. It does not wait.
func (g *Guard) AuditEvent(e audit.Entry) { AuditEvent(g.lines, g.deps.Trail, e) }

// AuditEvent is Guard.AuditEvent for the parts of a master that start before its Guard. t may be nil.
func AuditEvent(lines *slog.Logger, t Trail, e audit.Entry) {
	class := audit.Changes
	if e.Outcome == audit.Denied {
		class = audit.Refusals
	}
	e = stamped(e)
	writeLine(lines, e.Account, e)
	if t != nil {
		t.Add(audit.Record{Share: audit.Share{Owner: e.Account, Class: class}, Entry: e})
	}
}

// AuditRefusal records a refusal that the handler reports to the caller itself.
func (g *Guard) AuditRefusal(r *http.Request, why string) {
	g.auditRefusal(r, Caller(r.Context()), http.StatusForbidden, why)
}

// auditRefusal records a refusal. Nobody waits for its entry, and the Trail limits their rate.
func (g *Guard) auditRefusal(r *http.Request, c access.Caller, status int, why string) {
	path, method := fmt.Sprintf("%.200s", r.URL.Path), fmt.Sprintf("%.20s", r.Method)
	a := audit.Do("request", "path", path).With("method", method)
	if intent := g.originOf(r).intent.Load(); intent != nil {
		a = *intent
	}
	record := g.recordOf(r, c, audit.Refusals, audit.Denied, a)
	if a.Verb == "login" {
		record.Entry.Account = cmp.Or(a.Object, audit.UnknownAccount)
		record.Entry.Outcome = audit.Failed
		record.Share = audit.Share{Owner: record.Entry.Account, Class: audit.FailedLogins}
	}
	record.Entry.Reason = why
	record.Entry = record.Entry.Bounded()
	writeLine(g.lines, c.String(), record.Entry, "method", method, "path", path, "status", status)
	if status != http.StatusServiceUnavailable && !intake.IsInProcess(r.Context()) { // those say nothing about a client
		g.add(record)
	}
}

// IntendLogin is Intend for a login. name is what the client has typed, or empty.
func (g *Guard) IntendLogin(r *http.Request, name, method, client string) {
	g.Intend(r, g.loginAction(name).With("method", method).With("client", client))
}

// loginAction describes an attempt to log in. It has the name only if that account exists, because people type their password into
// the wrong field.
func (g *Guard) loginAction(name string) audit.Action {
	if !g.hasAccount(name) {
		name = ""
	}
	return audit.Do("login", "account", name)
}

func (g *Guard) hasAccount(name string) bool {
	if g.credentials != nil && g.credentials.get().Has(name) {
		return true
	}
	if g.deps.Cluster == nil {
		return false
	}
	_, known := g.deps.Cluster.View().Accounts[name]
	return known
}

// describe writes the lines of some actions of r's caller, and returns their records.
func (g *Guard) describe(r *http.Request, class audit.Class, outcome audit.Outcome, actions ...audit.Action) (records []audit.Record) {
	if !g.IsAudited(r) {
		return nil
	}
	c := Caller(r.Context())
	for _, a := range actions {
		record := g.recordOf(r, c, class, outcome, a)
		writeLine(g.lines, c.String(), record.Entry)
		records = append(records, record)
	}
	return records
}

func (g *Guard) recordOf(r *http.Request, c access.Caller, class audit.Class, outcome audit.Outcome, a audit.Action) audit.Record {
	e := audit.Entry{Account: cmp.Or(c.Owner(), audit.Anonymous), From: g.From(r), Action: a, Outcome: outcome}
	share := audit.Share{Owner: e.Account, Class: class}
	if c.Container != nil { // a tenant can start any number of them, so they get no shares of their own
		e.Account = c.String()
		share.Owner = "containers of " + cmp.Or(a.Details["owner"], teams.Principal(a.Team))
		if class.IsRefusal() { // the container has chosen the object
			share.Owner = "containers"
		}
	}
	return audit.Record{Share: share, Entry: stamped(e)}
}

func stamped(e audit.Entry) audit.Entry {
	const idLength = 16 // 80 bits
	e.ID = rand.Text()[:idLength]
	e.Time = time.Now().UTC()
	return e.Bounded()
}

func (g *Guard) add(record audit.Record) {
	if g.deps.Trail != nil {
		g.deps.Trail.Add(record)
	}
}

func (g *Guard) save(records []audit.Record) (isAtRisk bool) {
	return g.deps.Trail != nil && len(records) > 0 && g.deps.Trail.Save(records...)
}

// writeLine writes an entry to the audit file, or to the daemon's log. Users' log pipelines rely on its messages, and on the keys
// caller, from, what and why.
func writeLine(lines *slog.Logger, caller string, e audit.Entry, more ...any) {
	line := []any{
		"caller", caller, "from", e.From, "account", e.Account, "team", e.Team, "verb", e.Verb, "kind", e.Kind, "object", e.Object,
		"outcome", e.Outcome, "id", e.ID,
	}
	var details []slog.Attr
	for _, key := range slices.Sorted(maps.Keys(e.Details)) {
		details = append(details, slog.String(key, e.Details[key]))
	}
	line = append(append(line, slog.GroupAttrs("details", details...)), more...)
	if e.Outcome == audit.Denied || e.Outcome == audit.Failed {
		lines.Warn("refused", append(line, "why", e.Reason)...)
		return
	}
	lines.Info("changed", append(line, "what", strings.TrimSpace(e.Verb+" "+e.Kind+" "+e.Object))...)
}
