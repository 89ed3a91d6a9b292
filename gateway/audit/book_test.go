package audit

// These tests drive the book as the leader does, against a map that stands for the replicated log.

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	api "mezzo/api/mezzo/audit"
)

var start = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

type world struct {
	testing.TB
	limits []limits
	book   *book
	log    map[string][]byte
	ticks  int
}

func newWorld(tb testing.TB, all []limits) *world {
	return &world{TB: tb, limits: all, book: newBook(all), log: map[string][]byte{}}
}

func (w *world) record(owner string, class api.Class, a api.Action) api.Record {
	w.ticks++
	e := api.Entry{
		ID: rand.Text()[:16], Time: start.Add(time.Duration(w.ticks) * 1234567 * time.Microsecond), Account: owner, From: "10.0.0.7",
		Machine: "h1", Action: a, Outcome: api.OK,
	}
	if class.IsRefusal() {
		e.Outcome = api.Denied
	}
	return api.Record{Share: api.Share{Owner: owner, Class: class}, Entry: e}
}

func (w *world) store(records ...api.Record) {
	for name, value := range w.book.add(records) {
		if _, exists := w.log[name]; exists != (value == nil) {
			w.Fatalf("the book overwrites %s, or deletes it although it does not exist", name)
		}
		w.log[name] = value
		if value == nil {
			delete(w.log, name)
		}
	}
}

// failOver replaces the book with that of a new leader.
func (w *world) failOver() {
	w.book = newBook(w.limits)
	for _, name := range slices.Sorted(maps.Keys(w.log)) {
		if err := w.book.load(name, w.log[name]); err != nil {
			w.Fatal(err)
		}
	}
}

func (w *world) search(text string) api.Page {
	params, _ := url.ParseQuery(text)
	q, err := parseQuery(params)
	if err != nil {
		w.Fatal(err)
	}
	page, err := q.search(w.book.all())
	if err != nil {
		w.Fatal(err)
	}
	return page
}

func (w *world) bytes() (n int) {
	for name, value := range w.log {
		n += len(name) + len(value)
	}
	return n
}

// noise returns text that does not compress.
func noise() (text string) {
	for range 35 {
		text += rand.Text()
	}
	return text
}

// TestFloods checks that neither a tenant nor strangers displace the entries of others, or those of another class.
func TestFloods(t *testing.T) {
	w := newWorld(t, pools)
	w.store(w.record("adm", api.Changes, api.Do("set", "quota", "shop")), w.record("eve", api.AgentCalls, api.Do("exec", "service", "shop/db")))
	w.store(w.record("bob", api.Refusals, api.Do("exec", "service", "shop/db")))
	for i := range 4000 {
		w.store(w.record("eve", api.Changes, api.Do("put", "secret", "s").With("x", noise())),
			w.record(fmt.Sprint("user", i%100), api.FailedLogins, api.Do("login", "account", "").With("x", noise())))
		if i%1500 == 0 {
			w.failOver()
		}
	}
	if got := w.bytes(); got > 3<<20 {
		t.Errorf("the log has %d bytes, want at most one share and the pool of failed logins", got)
	}
	w.failOver()
	if page := w.search("object=shop"); len(page.Entries) != 3 {
		t.Errorf("%d of the 3 earlier entries are left", len(page.Entries))
	}
	if page := w.search("account=adm"); len(page.Gaps) != 0 {
		t.Errorf("adm has lost nothing, but has the gaps %v", page.Gaps)
	}
	page := w.search("account=eve&verb=put&limit=10000")
	if len(page.Gaps) != 1 || !page.Gaps[0].Until.Before(page.Entries[0].Time) || len(page.Entries) < 1000 {
		t.Errorf("want eve's newest entries, after a gap; got %d, and the gaps %v", len(page.Entries), page.Gaps)
	}
	if page := w.search("account=eve&verb=put&limit=5"); len(page.Gaps) != 0 {
		t.Errorf("a gap before the page is shown: %v", page.Gaps)
	}
}

// TestManyShares checks that the total holds even for the tombstones of invented accounts.
func TestManyShares(t *testing.T) {
	w := newWorld(t, []limits{{nil, 64 << 10, 100 << 10}})
	for i := range 3000 {
		w.store(w.record(fmt.Sprint("user", i), api.AgentCalls, api.Do("exec", "task", "t")))
	}
	if w.bytes() > 100<<10 || len(w.search("account=user0&limit=10000").Gaps) == 0 {
		t.Errorf("the log has %d bytes, or no gap says that entries were removed", w.bytes())
	}
}

// TestPages checks that paging returns each entry once and in order, also if it was reported late or twice.
func TestPages(t *testing.T) {
	w := newWorld(t, pools)
	var want []string
	var late []api.Record
	for i := range 1000 {
		r := w.record(fmt.Sprint("user", i%3), api.Changes, api.Do("up", "project", "p"))
		r.Entry.Time = start.Add(time.Duration(i/4) * time.Second)
		r.Entry.ID = fmt.Sprintf("%04d", i)
		want = append(want, r.Entry.ID)
		if i%7 != 0 {
			w.store(r)
		}
		if i%7 < 2 {
			late = append(late, r)
		}
	}
	w.store(late...)
	w.failOver()
	var got []string
	for next, isFirst := "", true; isFirst || next != ""; isFirst = false {
		page := w.search("limit=33&before=" + url.QueryEscape(next))
		for _, e := range slices.Backward(page.Entries) {
			got = append(got, e.ID)
		}
		next = page.Next
	}
	slices.Reverse(got)
	if !slices.Equal(got, want) {
		t.Errorf("got %d entries, want %d in order: %v", len(got), len(want), got)
	}
}

func TestFilters(t *testing.T) {
	w := newWorld(t, pools)
	w.store(
		w.record("ann", api.Changes, api.Do("up", "project", "shop").In("ta")),
		w.record("ann", api.AgentCalls, api.Do("exec", "service", "shop/db").In("ta").With("task", "t1")),
		w.record("bob", api.Refusals, api.Do("restart", "project", "shop").In("ta")),
		w.record("bob", api.Changes, api.Do("down", "project", "shop2").In("tb")),
		w.record("a<b", api.Jobs, api.Do("run", "job", "j-1").In("tb").With("name", "report")),
	)
	for query, want := range map[string]string{
		"": "up exec restart down run", "object=shop": "up exec restart", "object=shop/db": "exec", "object=t1": "exec", "object=report": "run",
		"for_team=tb": "down run", "account=bob": "restart down", "account=a<b": "run", "kind=project&outcome=ok": "up down",
		"outcome=denied": "restart", "since=2027-01-01T00:00:04Z": "down run", "before=2027-01-01T00:00:02Z": "up", "limit=1": "run",
	} {
		var verbs []string
		for _, e := range w.search(query).Entries {
			verbs = append(verbs, e.Verb)
		}
		if got := strings.Join(verbs, " "); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	for _, bad := range []string{"limit=0", "limit=10001", "outcome=good", "since=2h", "before=x_y"} {
		params, _ := url.ParseQuery(bad)
		if _, err := parseQuery(params); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

// TestAdmit checks what the leader makes of the record of an agent that lies.
func TestAdmit(t *testing.T) {
	e := api.Entry{Time: time.Date(9999, 12, 31, 23, 0, 0, 0, time.FixedZone("", -7200)), MachineID: "other", Reason: strings.Repeat("x", 1<<20)}
	got := admit(api.Record{Share: api.Share{Owner: "adm", Class: api.Changes}, Entry: e}, authority.Machine{Kind: authority.Agent, ID: "a1"})
	if got.Share.Class != api.AgentCalls || got.Entry.MachineID != "a1" || len(got.Entry.Reason) > 1100 {
		t.Errorf("got the class %q, the machine %q, and %d bytes", got.Share.Class, got.Entry.MachineID, len(got.Entry.Reason))
	}
	w := newWorld(t, pools)
	w.store(got)
	w.failOver()
	if n := len(w.search("").Entries); n != 1 {
		t.Errorf("got %d entries, want 1", n)
	}
}

// BenchmarkSearch reads a full trail.
func BenchmarkSearch(b *testing.B) {
	w := newWorld(b, pools)
	for i := range 400_000 {
		class := []api.Class{api.Changes, api.Jobs, api.AgentCalls}[i%3]
		w.store(w.record(fmt.Sprint("user", i%10), class, api.Do("run", "job", "report-"+rand.Text()[:12]).In("shop").With("name", "report")))
	}
	entries := 0
	for _, c := range w.book.all() {
		entries += c.Count
	}
	b.Logf("%d entries in %d variables with %d bytes", entries, len(w.log), w.bytes())
	for _, query := range []string{"limit=100", "limit=10000", "object=nothing"} {
		b.Run(query, func(b *testing.B) {
			for b.Loop() {
				w.search(query)
			}
		})
	}
}
