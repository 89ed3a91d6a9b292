package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
	"mezzo/network/visit"
)

// setOptions gives the site shop some options.
func (r *rig) setOptions(o sites.Options) {
	changed := shop
	changed.Options = o
	r.apply(order{Table: proxytest.Table(changed, blog)})
}

// answers returns how often each answer occurs in some requests.
func (v visitor) answers(requests int) map[string]int {
	seen := map[string]int{}
	for range requests {
		seen[v.get("/")]++
	}
	return seen
}

func TestHangingBackendGetsNoRequests(t *testing.T) {
	r, thawed := newRig(t), make(chan struct{})
	frozen := r.backend(func(w http.ResponseWriter, req *http.Request) {
		select {
		case <-thawed:
			fmt.Fprint(w, "thawed")
		case <-req.Context().Done():
		}
	})
	r.route(shop, frozen, r.backend(says("ok")))
	v := r.visitor(shop, false)
	v.Timeout = time.Second / 2 // A visitor who gives up early is enough.
	testenv.Until(t, "all requests go to the backend that answers", func() bool { return v.answers(4)["200 ok"] == 4 })
	close(thawed)
	testenv.Until(t, "the other backend gets requests again", func() bool { return v.get("/") == "200 thawed" })
}

// TestSlowRequestsTakeNoBackendOut lets a visitor's request hang on one backend, and nothing else reach it meanwhile.
func TestSlowRequestsTakeNoBackendOut(t *testing.T) {
	r := newRig(t)
	var examined, polls atomic.Int32
	serve := func(name string) netip.AddrPort {
		return r.backend(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/poll" {
				polls.Add(1)
				<-req.Context().Done()
			} else if req.UserAgent() == visit.UserAgent {
				examined.Add(1)
			}
			fmt.Fprint(w, name)
		})
	}
	r.route(shop, serve("a"), serve("b"))
	v := r.visitor(shop, false)
	go v.get("/poll")
	testenv.Until(t, "the proxy has looked at the backend", func() bool { return polls.Load() > 0 && examined.Load() > 0 })
	<-time.After(hangAfter) // the verdict would be due by now
	if seen := v.answers(4); len(seen) != 2 {
		t.Errorf("got %v, want answers of both backends", seen)
	}
}

func TestAffinity(t *testing.T) {
	r := newRig(t)
	byAnswer := map[string]netip.AddrPort{}
	var all []netip.AddrPort
	for _, name := range []string{"a", "b", "c"} {
		all = append(all, r.backend(says(name)))
		byAnswer["200 "+name] = all[len(all)-1]
	}
	r.route(shop, all...)
	r.setOptions(sites.Options{Affinity: true})
	plain := r.visitor(shop, false)
	byAddress := plain.get("/")
	r.route(shop, all[2], all[0], all[1]) // as another machine may have them
	if seen := plain.answers(6); seen[byAddress] != 6 {
		t.Errorf("a visitor without cookies got %v, want only %q", seen, byAddress)
	}

	// A browser comes while the backend of its address is away.
	browser := r.visitor(shop, true)
	browser.Jar = must(cookiejar.New(nil))
	var rest []netip.AddrPort
	for answer, address := range byAnswer {
		if answer != byAddress {
			rest = append(rest, address)
		}
	}
	r.route(shop, rest...)
	first := browser.get("/")
	r.route(shop, all...)
	if seen := browser.answers(6); seen[first] != 6 || first == byAddress {
		t.Errorf("a browser got %v, want only %q", seen, first)
	}
	r.route(shop, byAnswer[byAddress])
	r.want(browser.get("/"), byAddress)

	r.route(shop, all...)
	chosen := map[*backend]int{}
	for i := range 300 {
		address := netip.AddrFrom4([4]byte{192, 0, byte(i >> 8), byte(i)})
		b, _ := r.table.Load().sites[shop.Name].pick(nil, affinityOf(&http.Request{}, address))
		chosen[b]++
	}
	for b, visitors := range chosen {
		if visitors > 160 {
			t.Errorf("%s gets %d of 300 visitors", b.address, visitors)
		}
	}
}

func TestNameRedirects(t *testing.T) {
	r := newRig(t)
	from, to := shop, proxytest.Site("new.test", shop.Principal)
	from.Options.RedirectTo = to.Name
	v := r.visitor(shop, true)
	v.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	app := r.backend(says("ok"))
	r.route(from, app)
	r.apply(order{Table: proxytest.Table(from, to)})
	r.want(v.get("/"), "200 ok") // The update that brings the new name has no ready replica yet.
	r.route(to, app)
	r.want(v.get("//a%2Fb?c=d"), "308 https://new.test//a%2Fb?c=d308 Permanent Redirect")
	response := must(v.Get(v.site))
	defer response.Body.Close()
	r.want(response.Header.Get("Cache-Control"), "max-age=60")

	uncertified, foreign := to, to
	uncertified.Chain, uncertified.Key, foreign.Principal = "", "", "another team"
	for _, target := range []ingress.Site{uncertified, foreign} {
		r.apply(order{Table: proxytest.Table(from, target)})
		r.route(target, app)
		r.want(v.get("/"), "200 ok")
	}
}

// TestLeadsNowhere checks when a proxy whose agent is down steps aside.
func TestLeadsNowhere(t *testing.T) {
	type backends map[string]string // by site: "works", "dead", "also dead" or "none"
	for name, c := range map[string]struct {
		own, peers   backends
		peerIsOrphan bool // the peer's agent is down too
		want         bool
	}{
		"all routes work":        {own: backends{"shop": "works", "blog": "works"}, peers: backends{"shop": "works"}},
		"no route works":         {own: backends{"shop": "dead", "blog": "none"}, want: true},
		"a site has moved":       {own: backends{"shop": "dead", "blog": "works"}, peers: backends{"shop": "works"}, want: true},
		"a site has recovered":   {own: backends{"shop": "none", "blog": "works"}, peers: backends{"shop": "works"}, want: true},
		"a site is broken":       {own: backends{"shop": "dead", "blog": "works"}, peers: backends{"shop": "none", "blog": "works"}},
		"the peer knows no more": {own: backends{"shop": "dead", "blog": "works"}, peers: backends{"shop": "dead"}},
		"the peer's are dead":    {own: backends{"shop": "dead", "blog": "works"}, peers: backends{"shop": "also dead"}},
		"the peer is an orphan":  {own: backends{"shop": "dead", "blog": "works"}, peers: backends{"shop": "works"}, peerIsOrphan: true},
	} {
		t.Run(name, func(t *testing.T) {
			peer := newRig(t)
			own := &rig{TB: t, server: newServer(peer.budget), routes: map[string]Route{}}
			own.apply(order{Table: proxytest.Table(shop, blog), Peers: []netip.AddrPort{netip.MustParseAddrPort(peer.plain)}})
			dead, _ := peer.unlistening()
			alsoDead, _ := peer.unlistening()
			addresses := map[string][]netip.AddrPort{"works": {peer.backend(says("ok"))}, "dead": {dead}, "also dead": {alsoDead}}
			for r, states := range map[*rig]backends{own: c.own, peer: c.peers} {
				for key, site := range map[string]ingress.Site{"shop": shop, "blog": blog} {
					r.route(site, addresses[states[key]]...)
				}
			}
			if !c.peerIsOrphan {
				peer.apply(order{Period: time.Hour})
			}
			if c.want {
				testenv.Until(t, "the proxy would step aside", own.leadsNowhere)
			} else if own.leadsNowhere() {
				t.Error("the proxy would step aside")
			}
		})
	}
}

// TestSuspendedSocket checks that a socket refuses visitors while the proxy has stepped aside, and that nobody can take its port.
func TestSuspendedSocket(t *testing.T) {
	t.Parallel()
	l := testenv.Listen(t) // The kernel would release a port that it has chosen itself.
	address := l.Addr().String()
	var sockets listeners
	must(0, must(l.(*net.TCPListener).SyscallConn()).Control(func(fd uintptr) { sockets = listeners{int(fd), int(fd)} }))
	go func() { _ = http.Serve(patientListener{l}, says("ok")) }()
	sockets.suspend()
	sockets.suspend() // as after each further judgement
	if _, err := net.Dial("tcp", address); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("a visitor got %v, want a refusal", err)
	}
	if _, err := net.Listen("tcp", address); !errors.Is(err, unix.EADDRINUSE) {
		t.Errorf("another program got %v, want a conflict", err)
	}
	must(0, sockets.listen())
	c := must(net.Dial("tcp", address))
	defer c.Close()
	<-time.After(200 * time.Millisecond) // The server must wait for a request that comes late.
	fmt.Fprint(c, "GET / HTTP/1.0\r\n\r\n")
	if got := summary(http.ReadResponse(bufio.NewReader(c), nil)); got != "200 ok" {
		t.Errorf("after the return, a visitor got %q", got)
	}
}

// TestRestartedBackendIsNoOldRoute has a site's only backend begin to listen again while the proxy asks its peer.
func TestRestartedBackendIsNoOldRoute(t *testing.T) {
	r := newRig(t)
	restarting, fd := r.unlistening()
	peer := r.backend(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		must(0, unix.Listen(fd, 8))
		w.WriteHeader(statusKnowsBetter)
	}))
	r.apply(order{Peers: []netip.AddrPort{peer}})
	r.route(shop, restarting)
	r.route(blog, r.backend(says("ok")))
	if r.leadsNowhere() {
		t.Error("the proxy would step aside")
	}
}
