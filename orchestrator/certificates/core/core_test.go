package core

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/webhooks"
	"mezzo/internal/testenv"
)

const day = 24 * time.Hour

var noRecord = Problem{Text: "no record", Next: "add one"}

// world is a leader with its log, and a certificate authority that fails the test if a rate limit of Let's Encrypt is exceeded. The
// limits are those of https://letsencrypt.org/docs/rate-limits/, counted in sliding windows, which is stricter.
type world struct {
	t     *testing.T
	now   time.Time
	cfg   Config
	state *State
	log   map[string][]byte
	names map[string]Name

	lifetime time.Duration
	broken   map[string]bool           // the names that fail their validation
	finding  func(host string) Problem // of the check; by default it knows which names are broken
	outcome  func(j *Job) *Outcome     // replaces the authority's answer, unless it returns nil
	crashes  func() bool               // whether the leader dies at a step of a job

	events map[string][]time.Time // what the authority has counted, by limit
	orders map[string]*Outcome    // by URL; nil until it is validated
	known  map[string]bool        // the names that have had a certificate
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), cfg: Config{Server: "production", WeeklyLimit: 50, Secured: true},
		log: map[string][]byte{}, names: map[string]Name{}, lifetime: 90 * day, broken: map[string]bool{},
		events: map[string][]time.Time{}, orders: map[string]*Outcome{}, known: map[string]bool{},
		outcome: func(*Job) *Outcome { return nil }, crashes: func() bool { return false },
	}
	w.finding = func(host string) Problem { return map[bool]Problem{true: noRecord}[w.broken[host]] }
	w.failover()
	return w
}

func (w *world) up(team string, hosts ...string) {
	for _, host := range hosts {
		w.names[host] = Name{Host: host, Team: team, InUse: true}
	}
}

func (w *world) down(host string) {
	w.names[host] = Name{Host: host, Team: w.names[host].Team, InUse: false}
}

func hosts(prefix string, n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("%s%d.example.com", prefix, i))
	}
	return all
}

// failover replaces the leader with one that knows only the log.
func (w *world) failover() {
	w.state = New(w.cfg)
	for name, value := range w.log {
		if err := w.state.Load(name, value); err != nil {
			w.t.Fatal(err)
		}
	}
}

// store stores the leader's changes, and reports whether the leader survives the step.
func (w *world) store() bool {
	for name, value := range w.state.Changes() {
		if w.log[name] = value; value == nil {
			delete(w.log, name)
		}
	}
	if w.crashes() {
		w.failover()
		return false
	}
	return true
}

func (w *world) count(limit string, most int, window time.Duration) {
	all := append(w.events[limit], w.now)
	w.events[limit] = all
	if len(all) > most && w.now.Sub(all[len(all)-1-most]) < window {
		w.t.Fatalf("%v: more than %d of %q in %v", w.now, most, limit, window)
	}
}

// pass lets time pass in steps, and runs all jobs that are due at each.
func (w *world) pass(d, step time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(step) {
		for w.round() {
		}
	}
}

// round starts the jobs that are due together, as the shell does, and reports whether there were any.
func (w *world) round() bool {
	w.state.Update(w.now, slices.Collect(maps.Values(w.names)))
	jobs := w.state.Due(w.now, func(string) Delivery { return Delivered })
	if !w.store() {
		return false
	}
	var ordering []*Job
	for _, j := range jobs {
		if w.state.Checked(w.now, j, w.finding(j.Host), fmt.Sprint("key ", w.now.UnixNano())) {
			ordering = append(ordering, j)
		}
	}
	for _, j := range ordering {
		if !w.store() {
			return false
		}
		if o := w.outcome(j); o != nil {
			w.state.Finished(w.now, j, *o)
			continue
		}
		if j.Order.URL == "" {
			w.count("orders", 300, 3*time.Hour)
			w.count("orders of "+j.Host, 1<<30, 0)
			if w.crashes() {
				w.failover()
				return false
			}
			w.state.Created(j, fmt.Sprint("url ", len(w.events["orders"])))
			if !w.store() {
				return false
			}
		}
		o := w.finalize(j)
		if w.crashes() {
			w.failover()
			return false
		}
		if o.End == Issued && o.Certificate.Key != j.Order.Key {
			w.t.Fatalf("the key of the certificate of %s is lost", j.Host)
		}
		w.state.Finished(w.now, j, o)
	}
	return w.store() && len(jobs) > 0
}

// finalize returns the result of an order, which the authority decides only once.
func (w *world) finalize(j *Job) Outcome {
	if o := w.orders[j.Order.URL]; o != nil {
		return *o
	}
	o := Outcome{End: Refused, Problem: Problem{Text: "invalid"}}
	if w.broken[j.Host] {
		w.count("failures of "+j.Host, 5, time.Hour)
	} else {
		w.count("certificates of "+j.Host, 5, min(week, 10*w.lifetime/6)) // no authority limits seconds-long certificates by the week
		if !w.known[j.Host] {
			w.count("certificates below "+registeredDomain(j.Host), 50, week)
		}
		w.known[j.Host] = true
		o = Outcome{Certificate: &Certificate{Key: j.Order.Key, Server: w.cfg.Server, Obtained: w.now, Expires: w.now.Add(w.lifetime)}}
	}
	w.orders[j.Order.URL] = &o
	return o
}

func (w *world) valid(all ...string) (n int) {
	for _, host := range all {
		if w.state.Describe(w.now, host).State == sites.Valid {
			n++
		}
	}
	return n
}

func (w *world) expect(host string, state sites.CertificateState, orders int, problem string) {
	w.t.Helper()
	d, got := w.state.Describe(w.now, host), len(w.events["orders of "+host])
	if d.State != state || got != orders || !strings.Contains(d.Problem, problem) || problem == "" && d.Problem != "" {
		w.t.Fatalf("%s has %+v after %d orders; want %s with %q after %d", host, d, got, state, problem, orders)
	}
}

func (w *world) expectAlerts(team string, want ...string) {
	w.t.Helper()
	var got []string
	for _, a := range w.state.Alerts(w.now, team) {
		got = append(got, map[webhooks.Verdict]string{webhooks.Bad: a.Title, webhooks.Good: "good", webhooks.Unknown: "unknown"}[a.Verdict])
	}
	if !slices.EqualFunc(got, want, strings.Contains) {
		w.t.Fatalf("got the alerts %q, want %q", got, want)
	}
}

const shop = "shop.example.com"

// TestHostileTeams lets two teams churn names, break and fix their DNS records, and lie to the check, while leaders die at any step.
// The authority's limits must hold, and a third team must get and keep its certificates.
func TestHostileTeams(t *testing.T) {
	testenv.Costly(t)
	for _, seed := range []uint64{0, 3} { // none, or three quarters, of the hostile names fail
		w, r := newWorld(t), rand.New(rand.NewPCG(seed, 0))
		w.lifetime = 6 * day
		w.crashes = func() bool { return r.IntN(150) == 0 }
		w.finding = func(host string) Problem {
			if !strings.HasPrefix(host, "honest") && r.IntN(2) == 0 {
				return Problem{Text: fmt.Sprint("finding ", r.IntN(3))}
			}
			return Problem{}
		}
		honest := hosts("honest", 6)
		for step := range 260 {
			for range 8 {
				team := []string{"eve", "mallory"}[r.IntN(2)]
				host := fmt.Sprintf("%s%d.example.%s", team, r.IntN(1+min(step, 60)), []string{"com", "com", "org"}[r.IntN(3)])
				switch _, exists := w.names[host]; {
				case !exists:
					w.up(team, host)
					w.broken[host] = r.IntN(4) < int(seed)
				case r.IntN(2) == 0:
					delete(w.names, host)
				default:
					w.names[host] = Name{Host: host, Team: team, InUse: !w.names[host].InUse}
				}
			}
			pause := time.Minute // a dense attack, and then a long one
			if step >= 150 {
				pause = 2 * time.Hour
			}
			if step == 100 {
				w.up("ann", honest...)
			}
			w.pass(pause, pause)
			if step >= 120 && w.valid(honest...) != len(honest) {
				t.Fatalf("seed %d, step %d: the honest team has %+v", seed, step, w.state.Describe(w.now, honest[len(honest)-1]))
			}
		}
		if n := len(w.events["orders"]); n < 100 {
			t.Errorf("seed %d: only %d orders, so the attack is too weak", seed, n)
		}
		clear(w.names)
		w.crashes = func() bool { return false }
		w.pass(2*week, day)
		if len(w.log) != 1 {
			t.Errorf("seed %d: the log still has %v", seed, slices.Collect(maps.Keys(w.log)))
		}
	}
}

func TestTeamsShareADomain(t *testing.T) {
	w := newWorld(t)
	for i, want := range []int{25, 13, 6} {
		team := fmt.Sprint("team", i)
		w.up(team, hosts(team, 30)...)
		w.pass(time.Second, time.Second)
		if got := w.valid(hosts(team, 30)...); got != want {
			t.Errorf("%s has %d certificates, want %d", team, got, want)
		}
	}
	w.up("team0", "shop.example.co.uk")
	w.failover()
	w.pass(time.Second, time.Second)
	w.expect("shop.example.co.uk", sites.Valid, 1, "")
	w.expect("team09.example.com", sites.Failed, 0, "that example.com may get in a week")
	if retry := w.state.Describe(w.now, "team09.example.com").Retry; retry.Sub(w.now).Round(day) != week {
		t.Errorf("the next attempt is at %v", retry)
	}
	w.pass(3*week, 6*time.Hour)
	if got := w.valid(slices.Collect(maps.Keys(w.names))...); got != len(w.names) {
		t.Errorf("only %d of %d names have a certificate", got, len(w.names))
	}
}

func TestBrokenNamesLeaveOrdersForWorkingOnes(t *testing.T) {
	w := newWorld(t)
	for _, host := range hosts("broken", 40) {
		w.up("ann", host)
		w.broken[host] = true
	}
	w.pass(20*time.Minute, time.Minute)
	w.up("ann", hosts("good", 12)...)
	w.pass(time.Second, time.Second)
	if got := w.valid(hosts("good", 12)...); got != 12 {
		t.Errorf("%d of 12 names have a certificate", got)
	}
}

func TestDownAndUpKeepTheCertificate(t *testing.T) {
	w := newWorld(t)
	for range 20 {
		w.up("ann", shop)
		w.pass(time.Minute, time.Minute)
		w.down(shop)
		w.pass(time.Minute, time.Minute)
		w.failover()
	}
	w.pass(80*day, day) // a reserved name is not renewed
	w.expect(shop, sites.Valid, 1, "")
	w.names[shop] = Name{Host: shop, Team: "bob", InUse: false}
	w.pass(time.Second, time.Second)
	w.expect(shop, sites.Pending, 1, "")
}

func TestReleasingANameResetsNoBudget(t *testing.T) {
	w := newWorld(t)
	for range 10 {
		clear(w.names)
		w.pass(time.Hour, time.Hour)
		w.up("ann", shop)
		w.pass(time.Hour, time.Hour)
	}
	w.expect(shop, sites.Failed, 3, "too many new certificates")
}

func TestWrongRecord(t *testing.T) {
	w := newWorld(t)
	w.broken[shop] = true
	w.up("ann", shop)
	w.pass(29*time.Second, time.Second)
	w.expect(shop, sites.Failed, 1, "no record; invalid")
	w.expectAlerts("ann", "unknown")
	w.pass(50*time.Minute, 10*time.Second)
	w.failover()
	w.pass(time.Second, time.Second)
	w.expect(shop, sites.Failed, 3, "no record; invalid")
	w.expectAlerts("ann", shop+" has no certificate")
	w.expectAlerts("bob")
	w.broken[shop] = false
	w.pass(maxCheckInterval+time.Second, time.Second)
	w.expect(shop, sites.Valid, 4, "")
	w.expectAlerts("ann", "good")
}

// TestCheckThatAlwaysFails has a leader that can't reach its own public address.
func TestCheckThatAlwaysFails(t *testing.T) {
	w := newWorld(t)
	w.finding = func(string) Problem { return noRecord }
	w.up("ann", shop, "late.example.com")
	w.broken["late.example.com"] = true
	w.pass(time.Second, time.Second)
	w.expect(shop, sites.Valid, 1, "")
	w.pass(3*day, 10*time.Minute)
	clear(w.broken)
	w.pass(maxBackoff+10*time.Minute, 10*time.Minute)
	w.expect("late.example.com", sites.Valid, len(w.events["failures of late.example.com"])+1, "")
	if n := len(w.events["failures of late.example.com"]); n > 25 {
		t.Errorf("%d failures in three days", n)
	}
}

func TestChangedFindingShortensTheBackoff(t *testing.T) {
	other := Problem{Text: "closed port", Next: "open it"}
	for finding, want := range map[Problem]time.Duration{{}: 0, other: maxBackoff / 8, noRecord: maxBackoff} {
		w := newWorld(t)
		w.broken[shop] = true
		w.up("ann", shop)
		w.pass(day, time.Hour)
		failed := func() time.Time { return slices.MaxFunc(w.events["failures of "+shop], time.Time.Compare) }
		for before := failed(); failed().Equal(before); {
			w.pass(time.Minute, time.Minute)
		}
		w.failover()
		w.finding = func(string) Problem { return finding }
		before := failed()
		for failed().Equal(before) {
			w.pass(time.Minute, time.Minute)
		}
		d := w.state.Describe(w.now, shop)
		if got := failed().Sub(before); got != max(want, time.Minute) || finding.Text != "" && d.Next != finding.Next || d.Next == "" {
			t.Errorf("with %+v, the next order came after %v, and the status is %+v", finding, got, d)
		}
	}
}

func TestJobsWaitForTheProxiesAndEndWithTheirName(t *testing.T) {
	w := newWorld(t)
	names := []Name{{Host: shop, Team: "ann", InUse: true}}
	w.state.Update(w.now, names)
	due := func(d Delivery) []*Job { return w.state.Due(w.now, func(string) Delivery { return d }) }
	if len(due(Undeliverable)) > 0 || w.state.Describe(w.now, shop).State != sites.Failed || len(due(Delivering)) > 0 {
		t.Fatal("a job has begun without a proxy, or the status does not say so")
	}
	w.expect(shop, sites.Pending, 0, "")
	j := due(Delivered)[0]
	w.state.Update(w.now, nil)
	if w.state.Checked(w.now, j, Problem{}, "key") {
		t.Error("a released name gets an order")
	}
	w.up("ann", shop)
	w.pass(time.Second, time.Second)
	w.expect(shop, sites.Valid, 1, "")
}

// TestDyingLeadersCreateFewOrders lets each leader die after the server has created an order, and before its URL is stored.
func TestDyingLeadersCreateFewOrders(t *testing.T) {
	w, orders := newWorld(t), 0
	w.crashes = func() bool {
		before := orders
		orders = len(w.events["orders"])
		return orders > before
	}
	w.up("ann", shop)
	w.pass(time.Hour, time.Minute)
	w.expect(shop, sites.Failed, maxNameOrders, "too many orders")
	w.crashes = func() bool { return false }
	w.pass(2*time.Minute, time.Minute)
	w.expect(shop, sites.Valid, maxNameOrders+1, "")
}

func TestRenewalsAtTwoThirds(t *testing.T) {
	for _, lifetime := range []time.Duration{90 * day, 6 * day, 30 * time.Second} {
		w := newWorld(t)
		w.lifetime = lifetime
		w.up("ann", shop)
		for i := range 60 { // more than any budget allows
			w.pass(2*lifetime/3, lifetime/6)
			w.expect(shop, sites.Valid, i+1, "")
		}
	}
}

func TestFailingRenewalIsReportedWeeksAhead(t *testing.T) {
	w := newWorld(t)
	w.up("ann", shop)
	w.pass(time.Hour, time.Hour)
	w.broken[shop] = true
	w.pass(60*day+time.Hour, time.Hour)
	w.expectAlerts("ann", "unknown")
	w.failover()
	w.pass(6*time.Hour, time.Hour)
	w.expectAlerts("ann", "can't be renewed, and is valid only until Apr 1")
	w.pass(30*day, day)
	w.expectAlerts("ann", "can't be renewed", "has expired")
	clear(w.broken)
	w.pass(time.Hour, time.Hour)
	w.expectAlerts("ann", "good")
}

func TestUploadedCertificate(t *testing.T) {
	w := newWorld(t)
	w.up("ann", shop)
	w.pass(time.Hour, time.Hour)
	w.state.SetUploaded(w.now, w.state.Sites[shop], &Certificate{Obtained: w.now, Expires: w.now.Add(50 * day)})
	w.pass(19*day, day)
	w.expectAlerts("ann", "good")
	w.pass(2*day, day)
	w.expectAlerts("ann", "is valid only until Feb 20")
	w.state.SetUploaded(w.now, w.state.Sites[shop], nil)
	w.pass(time.Hour, time.Hour)
	w.expect(shop, sites.Valid, 1, "")
}

// TestRetryAfterHoldsOnlyItsName checks that a rate limit, which a team can provoke, neither stops other names nor ends with a release.
func TestRetryAfterHoldsOnlyItsName(t *testing.T) {
	w := newWorld(t)
	w.outcome = func(*Job) *Outcome { return &Outcome{End: Refused, Problem: Problem{Text: "429"}, RetryAfter: day} }
	w.up("eve", shop)
	w.pass(time.Second, time.Second)
	w.outcome = func(*Job) *Outcome { return nil }
	clear(w.names)
	w.pass(5*time.Hour, time.Hour)
	w.failover()
	w.up("eve", shop, "other.example.com")
	w.pass(18*time.Hour, time.Hour)
	w.expect(shop, sites.Failed, 0, "asked mezzo to wait")
	w.expect("other.example.com", sites.Valid, 1, "")
	w.pass(2*time.Hour, time.Hour)
	w.expect(shop, sites.Valid, 1, "")
}

func TestOutageCostsNoBudget(t *testing.T) {
	w, logins := newWorld(t), 0
	w.outcome = func(*Job) *Outcome { logins++; return &Outcome{End: NoLogin, Problem: Problem{Text: "down"}} }
	w.up("ann", hosts("site", 12)...)
	for range 6 {
		w.pass(10*time.Minute, 10*time.Second)
		w.failover()
	}
	w.pass(time.Second, time.Second)
	w.expect("site9.example.com", sites.Failed, 0, "down")
	if logins > 20*maxTeamJobs {
		t.Errorf("%d logins in an hour", logins)
	}
	w.outcome = func(*Job) *Outcome { return nil }
	w.pass(maxOutageBackoff+maxCheckInterval, 10*time.Second)
	if got := w.valid(hosts("site", 12)...); got != 12 {
		t.Errorf("%d of 12 names have a certificate", got)
	}
}

func TestStuckOrderIsReplaced(t *testing.T) {
	w := newWorld(t)
	w.outcome = func(j *Job) *Outcome {
		if len(w.log["order/"+j.Order.ID]) == 0 {
			t.Fatal("the order is not stored")
		}
		if j.Order.Began.Hour() > 0 {
			return nil
		}
		w.state.Created(j, "stuck")
		return &Outcome{End: Interrupted, Problem: Problem{Text: "timeout"}}
	}
	w.up("ann", shop)
	w.pass(day, time.Minute)
	w.expect(shop, sites.Valid, 1, "")
}

func TestAnotherServer(t *testing.T) {
	w := newWorld(t)
	w.cfg.WeeklyLimit = 1 // each server has its own budgets
	w.failover()
	w.up("ann", shop)
	w.pass(time.Hour, time.Hour)
	w.cfg.Server = "other"
	w.failover()
	w.expect(shop, sites.Valid, 1, "")
	w.pass(day, time.Hour)
	w.expect(shop, sites.Valid, 2, "")
}

func TestSlowTeamDelaysNoOther(t *testing.T) {
	w := newWorld(t)
	w.up("ann", shop)
	w.pass(time.Hour, time.Hour)
	w.now = w.now.Add(70 * day)
	w.up("eve", hosts("a", 100)...)
	w.up("bob", "zoo.example.com")
	w.state.Update(w.now, slices.Collect(maps.Values(w.names)))
	jobs := w.state.Due(w.now, func(string) Delivery { return Delivered })
	if len(jobs) != maxTeamJobs+2 || jobs[0].Host != shop || jobs[len(jobs)-1].Team != "bob" {
		t.Errorf("got %d jobs, from %v to %v", len(jobs), jobs[0], jobs[len(jobs)-1])
	}
}

// TestNameChangesOwnerDuringOrder checks that the new owner does not get the certificate that the previous one has ordered.
func TestNameChangesOwnerDuringOrder(t *testing.T) {
	w := newWorld(t)
	w.outcome = func(*Job) *Outcome {
		w.names[shop] = Name{Host: shop, Team: "bob", InUse: false}
		w.state.Update(w.now, []Name{w.names[shop]})
		return nil
	}
	w.up("ann", shop)
	w.pass(time.Hour, time.Hour)
	if record := string(w.log[sitePrefix+shop]); !strings.Contains(record, "bob") {
		t.Errorf("the log has %s", record)
	}
	w.expect(shop, sites.Pending, 1, "")
}
