package guard_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/audit"
)

type fakeTrail struct {
	records  []audit.Record
	isAtRisk bool
}

func (f *fakeTrail) Add(records ...audit.Record) { f.records = append(f.records, records...) }

func (f *fakeTrail) Save(records ...audit.Record) bool {
	f.Add(records...)
	return f.isAtRisk
}

func auditedGuard(t *testing.T) (*guard.Guard, *fakeTrail, *bytes.Buffer) {
	trail, lines := &fakeTrail{}, &bytes.Buffer{}
	g, err := guard.New(guard.Config{Credentials: tempFile(t, "ann s3cret")},
		guard.Deps{Log: discardLogger(), Audit: slog.New(slog.NewTextHandler(lines, nil)), Trail: trail})
	if err != nil {
		t.Fatal(err)
	}
	return g, trail, lines
}

// TestFailedLogins checks that a failed login names its account only if that exists.
func TestFailedLogins(t *testing.T) {
	g, trail, lines := auditedGuard(t)
	for i, name := range []string{"ann", "s3cret"} {
		r := httptest.NewRequest(http.MethodPost, "/login", nil)
		r.SetBasicAuth(name, "guess")
		enter(g, r, access.Path{})
		got, want := trail.records[i], []string{"ann", audit.UnknownAccount}[i]
		if got.Entry.Account != want || got.Entry.Outcome != audit.Failed || got.Share.Class != audit.FailedLogins {
			t.Errorf("got %+v, want a failed login of %s", got, want)
		}
	}
	if text := lines.String(); strings.Contains(text, "s3cret") || strings.Contains(text, "guess") {
		t.Errorf("the log has a password:\n%s", text)
	}
}

// TestAuditedCallers checks whose changes get an entry, and with which address.
func TestAuditedCallers(t *testing.T) {
	g, trail, _ := auditedGuard(t)
	ann := access.Caller{Principal: "ann"}
	request := func(ctx context.Context, c access.Caller, from string) *http.Request {
		r := httptest.NewRequestWithContext(guard.ActingAs(ctx, c), http.MethodPost, "/", nil)
		r.RemoteAddr = from
		return g.Enter(httptest.NewRecorder(), r, access.Path{})
	}
	client := request(t.Context(), ann, "192.0.2.7:1") // as the token of a pod does
	for name, c := range map[string]struct {
		r    *http.Request
		from string // empty: no entry
	}{
		"a client":                 {client, "192.0.2.7"},
		"a component for a client": {request(intake.InProcess(client.Context()), ann, "machines"), "192.0.2.7"},
		"a component by itself":    {request(intake.InProcess(t.Context()), ann, "pods"), ""},
		"the scheduler":            {request(intake.InProcess(client.Context()), access.Caller{Principal: "team:shop"}, "services"), ""},
	} {
		trail.records = nil
		g.Audit(c.r, audit.Do("kill", "task", "t"))
		from := ""
		for _, r := range trail.records {
			from += r.Entry.From
		}
		if from != c.from {
			t.Errorf("%s: got an entry from %q, want %q", name, from, c.from)
		}
	}
	trail.isAtRisk = true
	g.AuditLeaderless(client, audit.OK, audit.Do("set", "log-level", ""))
	defer func() {
		if recover() == nil {
			t.Error("a change is acknowledged although the log lacks its entry")
		}
	}()
	g.Audit(client, audit.Do("kill", "task", "t"))
}
