package proxy

import (
	"cmp"
	"maps"
	"math/bits"
	"net"
	"net/netip"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/internal/clientnet"
)

// budget bounds the memory and the descriptors of all connections. It refuses nothing, because the site of a new connection is not
// known yet. Instead it evicts: measurements decide when, and charges decide only whom. It is safe for concurrent use.
type budget struct {
	limit    int64                    // bytes
	maxFiles int64                    // bounds files
	measure  func(collect bool) int64 // measureMemory, except in tests
	files    atomic.Int64             // one for each connection, and one for each request, which needs a connection to a backend
	evicting sync.Mutex               // is held during evict
	brake    atomic.Pointer[brake]    // nil unless the memory is above the limit
	evicted  atomic.Uint64            // counts all evictions
	notices  notices

	mu         sync.Mutex     // guards the rest
	conns      map[*conn]bool // the open ones
	isWatching bool           // watch runs
}

func newBudget(memoryBytes, maxFiles int64) *budget {
	return &budget{limit: memoryBytes, maxFiles: maxFiles, measure: measureMemory, conns: map[*conn]bool{}}
}

// measureMemory returns the bytes of the stacks, and of what the last garbage collection has left. With collect, it runs one first.
func measureMemory(collect bool) int64 {
	if collect {
		runtime.GC()
	}
	used := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(used)
	return int64(used[0].Value.Uint64() + used[1].Value.Uint64())
}

func (b *budget) add(c *conn) {
	b.mu.Lock()
	b.conns[c] = true
	if !b.isWatching {
		b.isWatching = true
		go b.watch()
	}
	b.mu.Unlock()
	b.files.Add(1)
	b.checkFiles()
}

func (b *budget) remove(c *conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.conns, c)
}

func (b *budget) all() []*conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.conns))
}

func (b *budget) holders() (all []*holder) {
	for _, c := range b.all() {
		all = append(all, c.holders()...)
	}
	return all
}

// charged returns the bytes that all holders are charged.
func (b *budget) charged() (bytes int64) {
	for _, h := range b.holders() {
		bytes += h.bytes
	}
	return bytes
}

// watch checks the memory for as long as there are connections.
func (b *budget) watch() {
	for isWatching := true; isWatching; {
		time.Sleep(checkInterval)
		b.checkMemory()
		b.mu.Lock()
		isWatching = len(b.conns) > 0
		b.isWatching = isWatching
		b.mu.Unlock()
	}
}

const checkInterval = 100 * time.Millisecond

// checkMemory evicts until the memory is within the limit. Garbage must not count, nor what the last eviction has freed, which takes
// several collections to leave the pools and stacks. So it collects until the figure stops falling.
//
// Meanwhile it holds the brake. Otherwise visitors could allocate faster than a collection runs, or keep opening connections with
// high charges and little memory, which would absorb every eviction.
func (b *budget) checkMemory() {
	defer b.setBrake(nil)
	maxBytes, collections, charged := int64(lightBytes), 0, int64(0)
	for used := b.measure(false); used > b.limit; {
		if used > 2*b.limit {
			maxBytes = 0
		}
		b.setBrake(&brake{maxBytes: maxBytes, changed: make(chan struct{})})
		before := used
		charged = max(charged, b.charged())
		used = b.measure(true)
		if collections++; collections == 1 || used <= max(b.limit, before-b.limit/64) {
			continue
		}
		b.evicting.Lock()
		b.evict("memory", used, b.limit-b.limit/8, charged, func(h *holder) int64 { return h.bytes })
		b.evicting.Unlock()
		if b.files.Load() == 0 {
			return
		}
		time.Sleep(checkInterval) // the goroutines of the evicted connections must end
		collections, charged = 0, 0
	}
}

// brake stops the reading from some connections.
type brake struct {
	maxBytes int64         // a connection waits if one of its holders is charged more; with 0, new connections wait too
	changed  chan struct{} // is closed when the brake is replaced or released
}

// lightBytes allows for any request of HTTP/1 with an ordinary header, and for an upload or about 20 requests of HTTP/2.
const lightBytes = 2 << 20

// setBrake replaces the brake. next may be nil.
func (b *budget) setBrake(next *brake) {
	if last := b.brake.Swap(next); last != nil {
		close(last.changed)
	}
}

// awaitBrake returns when the proxy may read from c. It fails once c is closed, or an evicted connection would keep its memory.
func (c *conn) awaitBrake() error {
	for {
		current := c.budget.brake.Load()
		if current == nil || !slices.ContainsFunc(c.holders(), func(h *holder) bool { return h.bytes > current.maxBytes }) {
			return nil
		}
		select {
		case <-current.changed:
		case <-c.closed.Done():
			return net.ErrClosed
		}
	}
}

// checkFiles evicts if there are too many descriptors. The caller must hold no connection's lock.
func (b *budget) checkFiles() {
	if b.files.Load() <= b.maxFiles {
		return
	}
	b.evicting.Lock()
	defer b.evicting.Unlock()
	if used := b.files.Load(); used > b.maxFiles {
		// An eviction reads all connections, so it frees enough for many new ones.
		b.evict("file descriptors", used, b.maxFiles-b.maxFiles/32, used, func(h *holder) int64 { return h.files })
	}
}

// evict brings the use of a resource down to target, by keeping the same fraction of all weights. Those added up to measured when
// used was measured, so nobody pays for holders that have left since then. The caller holds b.evicting.
func (b *budget) evict(resource string, used, target, measured int64, weight func(*holder) int64) {
	all, total := b.holders(), int64(0)
	for _, h := range all {
		h.weight = weight(h)
		total += h.weight
	}
	excess := total - int64(float64(max(total, measured))*float64(target)/float64(used))
	why := "evicted, because the proxy was short of " + resource
	for _, h := range ranked(all, total) {
		if excess <= 0 {
			return
		}
		excess -= h.weight
		n := notice{Why: why, Client: clientnet.Of(h.visitor)}
		if h.site != nil {
			n.Site = h.site.name
			h.site.log.AddEviction(sites.LogEntry{Time: time.Now().UTC(), Visitor: h.visitor.String(), Error: why})
		}
		b.notices.add(n)
		b.evicted.Add(1)
		h.close()
	}
}

// holder is what the budget can evict: a connection, or one request on a connection that many visitors share.
type holder struct {
	site         *site // nil until a TLS handshake or a request names one
	visitor      netip.Addr
	bytes, files int64     // its charges
	isBusy       bool      // a request is running
	since        time.Time // when it last became busy or idle
	close        func()

	weight, rank int64 // for ranked
}

const (
	// Addresses with less than 1/addressShares of all weights count as equal. Otherwise, against a flood from thousands of addresses,
	// the heaviest address would be an ordinary visitor's.
	addressShares = 256
	// Holders without a site count this many times, so a flood of them takes at most a fifth of the budget from a busy team.
	namelessWeight = 4
)

// ranked sorts holders, whose weights add up to total, into the order in which they are to be closed. Each is the last of the
// heaviest team, of that team's heaviest site, and of that site's heaviest address. An address may be a load balancer's, so its
// holders are grouped by their size, and the heaviest group pays, whether an attacker opens a few large connections or many small ones.
// Within a group, the longest idle holder goes first, and then the newest busy one.
//
// It lines up the holders, the most deserving first. A holder's rank is the weight of its group up to that holder, so sorting by
// rank interleaves the groups fairly, and keeps the order within each. That is repeated from the smallest groups to the largest.
func ranked(line []*holder, total int64) []*holder {
	slices.SortFunc(line, func(x, y *holder) int {
		switch {
		case x.isBusy && y.isBusy:
			return x.since.Compare(y.since)
		case x.isBusy:
			return -1
		case y.isBusy:
			return 1
		}
		return y.since.Compare(x.since)
	})
	type group struct {
		team    string
		site    *site
		network netip.Prefix
		size    int
	}
	interleave := func(of func(*holder) (g group, unit int64)) {
		held := map[group]int64{}
		for _, h := range line {
			g, unit := of(h)
			held[g] += h.weight
			h.rank = held[g] / unit
		}
		slices.SortStableFunc(line, func(x, y *holder) int { return cmp.Compare(x.rank, y.rank) })
	}
	interleave(func(h *holder) (group, int64) { return group{site: h.site, size: bits.Len64(uint64(h.weight))}, 1 })
	for _, ipv6Bits := range []int{64, 48} { // an internet provider gives its customer one of these
		interleave(func(h *holder) (group, int64) {
			network, _ := h.visitor.Prefix(min(ipv6Bits, h.visitor.BitLen())) // the length is valid
			return group{site: h.site, network: network}, max(total/addressShares, 1)
		})
	}
	interleave(func(h *holder) (group, int64) { return group{site: h.site}, 1 })
	interleave(func(h *holder) (group, int64) {
		if h.site == nil {
			return group{}, 1
		}
		return group{team: "team " + h.site.principal}, namelessWeight
	})
	slices.Reverse(line)
	return line
}

// notice tells the operator why the proxy has closed connections.
type notice struct {
	Why    string `json:"why"`
	Site   string `json:"site,omitempty"`
	Client string `json:"client,omitempty"` // as in package clientnet
	Count  int    `json:"count"`
}

// notices collects the notices for the next status. It is safe for concurrent use.
type notices struct {
	mu     sync.Mutex
	counts map[notice]int // the keys have no Count
}

// maxNotices bounds the lines that one status adds to the agent's log. Further notices are counted by their reason alone.
const maxNotices = 8

func (s *notices) add(n notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[notice]int{}
	}
	if s.counts[n] == 0 && len(s.counts) >= maxNotices {
		n = notice{Why: n.Why}
	}
	s.counts[n]++
}

func (s *notices) take() (all []notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, count := range s.counts {
		n.Count = count
		all = append(all, n)
	}
	clear(s.counts)
	return all
}
