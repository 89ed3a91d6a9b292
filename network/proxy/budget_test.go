package proxy

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
)

// limitCharges makes the charges stand in for the measured memory, which all parallel tests share.
func limitCharges(limit int64) func(*server) {
	return func(s *server) {
		s.budget.limit, s.budget.measure = limit, func(bool) int64 { return s.budget.charged() }
	}
}

// limitMemory lets the real memory of this process grow by some bytes. The test must not run in parallel with others.
func limitMemory(bytes int64) func(*server) {
	return func(s *server) { s.budget.limit = min(measureMemory(true), measureMemory(true)) + bytes }
}

// echoOrWait serves WebSockets, and never answers other requests.
func echoOrWait(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "" {
		echo(w, r)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func (r *rig) webSockets(s ingress.Site, n int) (wantAllOpen func()) {
	var all []net.Conn
	for range n {
		all = append(all, r.webSocket(s))
	}
	return func() {
		r.Helper()
		r.want(fmt.Sprint(len(slices.DeleteFunc(all, echoes)), " closed"), "0 closed")
	}
}

// TestChargesAloneEvictNobody has one client begin uploads without data, from the address of all other visitors.
func TestChargesAloneEvictNobody(t *testing.T) {
	const headroom = 64 << 20
	r := newSerialRig(t, limitMemory(headroom), func(s *server) { s.budget.isWatching = true }) // only this test checks the memory
	r.route(shop, r.backend(echoOrWait))
	wantAllOpen := r.webSockets(shop, 20)
	for range 10 {
		r.hoard(100) // it is charged far more than it takes
	}
	if r.budget.charged() < 2*r.budget.limit {
		t.Fatalf("only %d bytes are charged", r.budget.charged())
	}
	var garbage []byte
	for range 4 {
		garbage = make([]byte, headroom)
		measureMemory(true) // it now counts as live until the next collection
		garbage[0] = 1
		r.budget.checkMemory()
	}
	r.want(fmt.Sprint(r.budget.evicted.Load()), "0")
	wantAllOpen()
}

// TestRealMemoryIsBounded fills the memory with compressed headers that never reach the handler. The attacker has few connections,
// and the address of the site's other visitors.
func TestRealMemoryIsBounded(t *testing.T) {
	r := newSerialRig(t, limitMemory(48<<20))
	r.route(shop, r.backend(echoOrWait))
	r.route(blog, r.backend(echoOrWait))
	wantShopOpen, wantBlogOpen := r.webSockets(shop, 20), r.webSockets(blog, 50)
	fields := []string{"te", "x"}
	for i := range 1000 {
		fields = append(fields, fmt.Sprint("f", i), "")
	}
	for r.budget.evicted.Load() < 3 {
		v := dialHTTP2(r.secure)
		defer v.conn.Close()
		func() {
			defer func() { _ = recover() }() // the proxy resets the connection
			for i := range uint32(100) {
				v.get(2*i+1, fields...)
				v.awaitHeaders()
			}
		}()
		if used := measureMemory(false); used > 10*r.budget.limit {
			t.Fatalf("the proxy uses %d MiB", used>>20)
		}
	}
	testenv.Until(t, "the memory is within the budget", func() bool { return measureMemory(true) <= r.budget.limit })
	wantShopOpen()
	wantBlogOpen()

	s, noticed := r.apply(order{}), 0
	for _, n := range s.Notices {
		noticed += n.Count
		r.want(n.Site+" "+n.Why, "shop.test evicted, because the proxy was short of memory")
	}
	r.want(fmt.Sprint(noticed), fmt.Sprint(s.Evictions))
	// A flood must not push the site's other errors out of its log.
	logged := r.logOf(shop, sites.LogQuery{Errors: true})
	for i := 1; i < len(logged); i++ {
		if logged[i].Time.Sub(logged[i-1].Time) < time.Minute {
			t.Errorf("two evictions within a minute count as errors: %+v", logged[i-1:i+1])
		}
	}
	if len(logged) == 0 {
		t.Error("no eviction counts as an error")
	}
}

// TestDecoysDoNotAbsorbEvictions has connections that are charged far more than they take, beside others that fill the memory.
func TestDecoysDoNotAbsorbEvictions(t *testing.T) {
	const limit = 1 << 20
	r := newRig(t, func(s *server) { s.budget.limit, s.budget.isWatching = limit, true }) // only this test checks the memory
	r.budget.measure = func(bool) int64 { return r.budget.files.Load() * limit / 10 }
	r.route(shop, r.backend(echoOrWait))
	r.webSockets(shop, 20)
	for range 5 {
		r.hoard(50)
	}
	r.budget.checkMemory()
	if used := r.budget.measure(true); used > limit || used < limit/2 {
		t.Errorf("%d bytes are in use after one check", used)
	}
}

// TestLeavingDoesNotShiftTheEviction has an attacker fill the memory, and leave between the measurement and the eviction.
func TestLeavingDoesNotShiftTheEviction(t *testing.T) {
	r := newRig(t, func(s *server) { s.budget.limit, s.budget.isWatching = 16<<20, true }) // only this test checks the memory
	r.route(blog, r.backend(echoOrWait))
	wantAllOpen := r.webSockets(blog, 20)
	v, collections := r.hoard(100), 0
	r.budget.measure = func(collect bool) int64 {
		used := r.budget.charged()
		if collect {
			if collections++; collections == 2 {
				tcp := v.conn.(*tls.Conn).NetConn().(*net.TCPConn)
				_, _ = tcp.SetLinger(0), tcp.Close() // the brake would hold up the last bytes of TLS
				testenv.Until(t, "the attacker has left", func() bool { return len(r.budget.all()) == 20 })
			}
		}
		return used
	}
	r.budget.checkMemory()
	wantAllOpen()
}

// hoard opens a connection with requests that package http holds without a handler.
func (r *rig) hoard(streams uint32) *rawVisitor {
	v := dialHTTP2(r.secure)
	r.Cleanup(func() { _ = v.conn.Close() })
	for i := range streams {
		v.get(2*i+1, "te", "x")
		v.awaitHeaders()
	}
	return v
}

// TestBrakeHoldsOnlyHeavyConnections makes requests while the proxy collects garbage above its budget.
func TestBrakeHoldsOnlyHeavyConnections(t *testing.T) {
	r := newRig(t, func(s *server) { s.budget.limit, s.budget.isWatching = 16<<20, true }) // only this test checks the memory
	r.route(blog, r.backend(says("ok")))
	v := r.hoard(100)
	r.budget.measure = func(collect bool) int64 {
		used := r.budget.charged()
		if collect && used > r.budget.limit {
			for i := range uint32(20) {
				v.get(1001+2*i, "te", "x")
			}
			r.want(r.visitor(blog, true).get("/"), "200 ok")
			if grown := r.budget.charged() - used; grown >= 10*headerCost {
				t.Errorf("the charges have grown by %d bytes", grown)
			}
			return 0
		}
		return used
	}
	r.budget.checkMemory()
}

// TestEvictionEndsTheWaitForTheBrake has an attacker keep sending while the brake holds. If its evicted connections kept their memory,
// the proxy would go on to evict everybody.
func TestEvictionEndsTheWaitForTheBrake(t *testing.T) {
	r := newSerialRig(t, limitMemory(8<<20), func(s *server) { s.budget.isWatching = true }) // only this test checks the memory
	r.route(blog, r.backend(echoOrWait))
	wantAllOpen := r.webSockets(blog, 5)
	var attackers []*rawVisitor
	for measureMemory(true) < 3*r.budget.limit {
		v := dialHTTP2(r.secure)
		defer v.conn.Close()
		for i := range uint32(100) {
			v.get(2*i+1, "te", "x", "a", strings.Repeat("a", 60<<10))
			v.awaitHeaders()
		}
		attackers = append(attackers, v)
	}
	r.budget.measure = func(collect bool) int64 {
		for _, v := range attackers {
			_ = v.WriteWindowUpdate(0, 1) // it may be evicted
		}
		return measureMemory(collect)
	}
	r.budget.checkMemory()
	wantAllOpen()
}

func TestDescriptorsAreBounded(t *testing.T) {
	const maxFiles = 100
	r := newRig(t, func(s *server) { s.budget.maxFiles = maxFiles })
	r.route(shop, r.backend(echoOrWait))
	wantAllOpen := r.webSockets(shop, 10)
	for range 3 * maxFiles {
		r.dial(ingress.Site{})
	}
	testenv.Until(t, "the flood is evicted", func() bool { return r.budget.evicted.Load() >= 2*maxFiles && len(r.budget.all()) < maxFiles })
	wantAllOpen()
}

// TestSharedConnectionLosesOnlyTheAttackersRequests has a CDN send all its visitors over one HTTP/2 connection.
func TestSharedConnectionLosesOnlyTheAttackersRequests(t *testing.T) {
	r := newRig(t, limitCharges(4<<20), trusting("headers:127.0.0.1"))
	var arrived atomic.Int32
	finish := make(chan struct{})
	r.route(shop, r.backend(func(_ http.ResponseWriter, r *http.Request) {
		arrived.Add(1)
		select {
		case <-finish:
		case <-r.Context().Done():
		}
	}))
	cdn := r.visitor(shop, true)
	ask := func(visitor string, results chan string) {
		request := must(http.NewRequest(http.MethodGet, cdn.site, nil))
		request.Header.Set("X-Forwarded-For", visitor)
		go func() { results <- summary(cdn.Do(request)) }()
	}
	before, after, attacker := make(chan string, 1), make(chan string, 1), make(chan string, 80)
	ask("192.0.2.1", before)
	testenv.Until(t, "the first request has arrived", func() bool { return arrived.Load() == 1 })
	for range cap(attacker) {
		ask("198.51.100.7", attacker)
	}
	ask("192.0.2.2", after)
	if got := <-attacker; !strings.Contains(got, "stream error") {
		t.Errorf("the attacker got %q", got)
	}
	close(finish)
	r.want(<-before+" "+<-after, "200 200")
}

func TestWhoLosesAConnectionFirst(t *testing.T) {
	a1, a2, b := &site{principal: "a"}, &site{principal: "a"}, &site{principal: "b"}
	type group struct {
		site    *site
		address string // %d stands for the number of the connection
		n       int
		size    int64 // of each, in units of connectionCost; 1 is idle
	}
	for name, c := range map[string][]group{ // the first group loses its first half before any other loses a connection
		"the heaviest team, however many sites it has": {{a1, "1::%d", 40, 2}, {a2, "2::%d", 10, 2}, {b, "3::%d", 25, 2}},
		"the team's heaviest site":                     {{a1, "10.0.0.%d", 40, 2}, {a2, "10.0.1.1", 10, 2}},
		"an address with many light connections":       {{a1, "10.0.0.1", 200, 1}, {a1, "10.0.1.%d", 20, 10}},
		"an IPv6 /64":                                  {{a1, "1:1:1:1::%d", 200, 2}, {a1, "1:1:1:1%d::", 200, 2}},
		"an IPv6 /48":                                  {{a1, "1:1:1:%d::", 200, 2}, {a1, "10.0.1.%d", 20, 10}},
		"thousands of light addresses":                 {{a1, "1:%d::", 5000, 1}, {a1, "10.0.1.%d", 50, 3}},
		"heavy connections behind a load balancer":     {{a1, "10.0.0.1", 10, 100}, {a1, "10.0.0.1", 100, 2}, {a1, "10.0.0.1", 100, 1}},
		"light connections behind a load balancer":     {{a1, "10.0.0.1", 1000, 1}, {a1, "10.0.0.1", 50, 3}},
		"the newest of equals":                         {{a1, "10.0.0.1", 100, 2}, {a1, "10.0.0.1", 50, 2}},
		"a flood without a site":                       {{nil, "1:%d::", 120, 1}, {a1, "10.0.1.%d", 100, 2}},
		"not a visitor who is connecting":              {{a1, "10.0.1.%d", 100, 2}, {nil, "10.0.0.%d", 5, 1}},
	} {
		var all []*holder
		var total int64
		of := map[*holder]int{}
		for i, g := range c {
			for j := range g.n {
				h := &holder{
					site: g.site, visitor: netip.MustParseAddr(strings.ReplaceAll(g.address, "%d", fmt.Sprint(j))),
					weight: g.size * connectionCost, isBusy: g.size > 1, since: time.Unix(int64(-10_000*i-j), 0), // later groups are older
				}
				all, of[h], total = append(all, h), i, total+h.weight
			}
		}
		if i := slices.IndexFunc(ranked(all, total), func(h *holder) bool { return of[h] != 0 }); i < c[0].n/2 {
			t.Errorf("%s: the first group loses only %d connections first", name, i)
		}
	}
}
