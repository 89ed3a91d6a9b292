package hostnames_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/orchestrator/hostnames"
	"mezzo/replog/state"
)

// unusedStore has the methods of the log that a Registry does not call.
type unusedStore = state.Store

// world is the log and the cluster around a Registry.
type world struct {
	unusedStore
	hostnames.Certificates
	stored      map[string]state.Variable
	machines    []hostnames.Machine
	certificate sites.Certificate
	proxies     []sites.Proxy
	uploadErr   error
}

func (w *world) Commit(_ context.Context, txn state.Txn) (newest []state.Variable, ok bool, err error) {
	for _, v := range slices.Concat(txn.Put, txn.Delete) {
		if w.stored[v.Name()].Version() != v.Version() {
			return nil, false, nil
		}
		delete(w.stored, v.Name())
	}
	for _, v := range txn.Put {
		w.stored[v.Name()] = state.Restore(v.Name(), v.Version()+1, v.Value())
		newest = append(newest, w.stored[v.Name()])
	}
	return newest, true, nil
}

func (w *world) Wake()                                {}
func (w *world) Certificate(string) sites.Certificate { return w.certificate }
func (w *world) Requests(string) sites.Requests       { return nil }
func (w *world) Proxies() []sites.Proxy               { return w.proxies }

func (w *world) Upload(context.Context, string, string, []byte, []byte) error { return w.uploadErr }

// lead returns the Registry of a new term.
func (w *world) lead(t *testing.T) *hostnames.Registry {
	t.Helper()
	if w.stored == nil {
		w.stored = map[string]state.Variable{}
	}
	machines := func(context.Context) ([]hostnames.Machine, error) { return w.machines, nil }
	stored := slices.DeleteFunc(slices.Collect(maps.Values(w.stored)), func(v state.Variable) bool { return !strings.HasPrefix(v.Name(), "p/") })
	r, err := hostnames.Open(t.Context(), hostnames.Deps{Store: w, Prefix: "p/", Certificates: w, Machines: machines}, stored)
	want(t, err, nil)
	return r
}

func want(t *testing.T, got, class error) {
	t.Helper()
	if !errors.Is(got, class) {
		t.Fatalf("got %v, want %v", got, class)
	}
}

func TestOnlyOneTeamWinsARace(t *testing.T) {
	r := new(world).lead(t)
	var claims sync.WaitGroup
	var winners atomic.Int32
	for i := range 20 {
		claims.Go(func() {
			if r.Claim(fmt.Sprint("team", i), []string{fmt.Sprintf("own%d.example", i), "shop.example"}) == nil {
				winners.Add(1)
			}
		})
	}
	claims.Wait()
	if winners.Load() != 1 || len(r.All()) != 2 {
		t.Errorf("%d teams have won, and own %v", winners.Load(), r.All())
	}
}

func TestNameStaysForAWeekAfterItsLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, names := new(world), []string{"shop.example"}
		r := w.lead(t)
		want(t, r.Claim("shop", names), nil)
		want(t, r.Use("shop", map[string]sites.Use{"shop.example": {Service: "p/web"}, "unclaimed.example": {Service: "p/web"}}), nil)
		want(t, r.Use("blog", map[string]sites.Use{"shop.example": {Service: "thief/web"}}), nil)
		r = w.lead(t)
		go r.Run()
		<-time.After(2 * sites.ReservedFor)
		if all := r.All(); len(all) != 1 || all["shop.example"].Service != "p/web" {
			t.Fatalf("got %v, want one name of p/web", all)
		}
		want(t, r.Release("shop", "shop.example"), errs.Conflict)
		want(t, r.Use("shop", nil), nil)
		<-time.After(sites.ReservedFor - time.Hour)
		want(t, r.Claim("blog", names), errs.Conflict)
		<-time.After(2 * time.Hour)
		want(t, r.Claim("blog", names), nil)
		want(t, r.Forget("blog"), nil)
		if len(w.stored) > 0 {
			t.Errorf("the log still has %v", w.stored)
		}
	})
}

func TestLimits(t *testing.T) {
	r := new(world).lead(t)
	for team := range sites.MaxPerCluster / sites.MaxPerTeam {
		var names []string
		for i := range sites.MaxPerTeam + 1 {
			names = append(names, fmt.Sprintf("%d.team%d.example", i, team))
		}
		want(t, r.Claim(fmt.Sprint(team), names), errs.Exhausted)
		want(t, r.Claim(fmt.Sprint(team), names[1:]), nil)
	}
	want(t, r.Claim("late", []string{"late.example"}), errs.Exhausted)
	want(t, r.Claim("0", []string{"1.team0.example"}), nil)
}

func TestCheck(t *testing.T) {
	w := &world{machines: []hostnames.Machine{{Title: "agent", Names: []string{"H1.example.com."}}}}
	r := w.lead(t)
	check := func(level access.Level, name string) error {
		return r.Check(t.Context(), access.NewPolicy(nil), access.Caller{Principal: "ann", Level: level}, "shop", []string{name})
	}
	for _, own := range []string{"h1.example.com", "mezzo.internal", "db.p.mezzo.internal", "leader.mesos"} {
		want(t, check(access.Admin, own), errs.Conflict)
	}
	want(t, check(access.Admin, "shop.example.com"), nil)
	want(t, check(access.Member, "shop.example.com"), errs.Forbidden)
	want(t, r.Claim("shop", []string{"shop.example.com"}), nil)
	want(t, check(access.Member, "shop.example.com"), nil)
}

// TestRefusedUploadReservesNoName also checks that a team keeps a name if the leader may have stored the certificate.
func TestRefusedUploadReservesNoName(t *testing.T) {
	for class, isKept := range map[error]bool{
		nil: true, errs.Unavailable: true, errs.Invalid: false, errs.Unsupported: false, errs.Exhausted: false,
	} {
		r := (&world{uploadErr: class}).lead(t)
		want(t, r.Claim("shop", []string{"old.example"}), nil)
		for _, name := range []string{"old.example", "new.example"} {
			u := sites.Upload{Team: "shop", Name: name, Chain: "chain", Key: "key"}
			want(t, r.Upload(t.Context(), access.NewPolicy(nil), access.Caller{Principal: "ann", Level: access.Admin}, u), class)
		}
		if got := r.Of("shop"); !slices.Contains(got, "old.example") || slices.Contains(got, "new.example") != isKept {
			t.Errorf("after uploads with the result %v, the team owns %v", class, got)
		}
	}
}

// TestUnknownIsAProblem checks that a site has no problems only if its certificate is valid, and agents are known to serve it.
func TestUnknownIsAProblem(t *testing.T) {
	w := new(world)
	r := w.lead(t)
	want(t, r.Claim("shop", []string{"shop.example"}), nil)
	want(t, r.Use("shop", map[string]sites.Use{"shop.example": {Service: "p/web"}}), nil)
	valid, serving := sites.Certificate{State: sites.Valid}, sites.Proxy{Agent: "h1", Serving: true}
	failing := sites.Certificate{State: sites.Valid, Problem: "no record", Next: "add one"}
	waiting := sites.Certificate{State: sites.Failed, Problem: "no budget", Retry: time.Date(2027, 1, 9, 15, 4, 0, 0, time.UTC)}
	for problem, state := range map[string]world{
		"":                    {certificate: valid, proxies: []sites.Proxy{serving, {Agent: "h2", Off: true}}},
		"is unknown":          {certificate: sites.Certificate{State: sites.Unknown}, proxies: []sites.Proxy{serving}},
		"no agent is known":   {certificate: valid, proxies: []sites.Proxy{{Agent: "h1"}}},
		"agent h2: port used": {certificate: valid, proxies: []sites.Proxy{serving, {Agent: "h2", Problem: "port used"}}},
		"no record; add one":  {certificate: failing, proxies: []sites.Proxy{serving}},
		"Jan 9 15:04 UTC":     {certificate: waiting, proxies: []sites.Proxy{serving}},
	} {
		w.certificate, w.proxies = state.certificate, state.proxies
		got := strings.Join(r.List(func(string) bool { return true }).Sites[0].Problems, "\n")
		if !strings.Contains(got, problem) || problem == "" && got != "" {
			t.Errorf("got the problems %q, want %q", got, problem)
		}
	}
}

func (w *world) RequestsByAgent(string) map[string]sites.Requests { return nil }
