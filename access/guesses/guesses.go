// Package guesses rate-limits failed logins to slow down password guessing. Package guard consults
// it for every password login.
//
// Locking an account after a few failures would let anybody lock out its owner, and cut a framework
// off from its cluster. Instead, failures are counted for each pair of client address and principal.
// After a few, that address must wait before it tries that principal again. This applies even to the
// correct password, because otherwise the response would still reveal which guess is right. Two more
// counters stop attackers who vary the principal or the address:
//
//   - An address with many failures must wait before it tries any principal, except those that it has
//     logged in as before.
//   - While many addresses guess one principal's password, an address must wait after a single
//     failure. An address without failures can still log in.
//
// An agent asks a master about the passwords of its clients, and names each client's address. The master counts by that
// address, so a stranger gains nothing from trying many agents, and locks out no other client of an agent. A stolen agent
// can name any address, so each agent also has limits of its own, which only six or more clients together can reach.
//
// Repeating the same wrong password reveals nothing, so only the first attempt counts. A framework
// with an outdated password therefore doesn't lock out others on its machine.
//
//mezzo:pure package
package guesses

import (
	"crypto/sha256"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"mezzo/internal/clientnet"
)

// limit describes a token bucket: how many wrong logins are allowed without delay, and how often one more is
// allowed after that.
type limit struct {
	burst int
	every time.Duration
}

var (
	pairLimit      = limit{burst: 5, every: 30 * time.Second}
	addressLimit   = limit{burst: 50, every: 3 * time.Second}
	principalLimit = limit{burst: 100, every: 3 * time.Second}

	agentPairLimit = limit{burst: 30, every: 5 * time.Second} // for an agent and a principal
	agentLimit     = limit{burst: 300, every: time.Second / 2}
)

// Counter counts wrong logins. To bound its memory, it forgets the least recently used entries. It is not safe for
// concurrent use.
type Counter struct {
	pairs, addresses, principals table
	agentPairs, agents           table
}

// New returns an empty Counter.
func New() *Counter {
	return &Counter{
		pairs: newTable(pairLimit), addresses: newTable(addressLimit), principals: newTable(principalLimit),
		agentPairs: newTable(agentPairLimit), agents: newTable(agentLimit),
	}
}

// Attempt is a login whose secret the server has already checked. Correct is the result.
type Attempt struct {
	From              netip.Addr
	Agent             string // the ID of the agent that relays the attempt; empty if the client calls directly
	Principal, Secret string
	Correct           bool
}

// Try records an attempt, and returns how long the client has to wait before it may try again. If that is 0, the
// server accepts or refuses the login according to a.Correct. Otherwise it must refuse the login without revealing
// whether the secret was right.
func (c *Counter) Try(now time.Time, a Attempt) time.Duration {
	if wait := c.Wait(now, a); wait > 0 {
		return wait
	}
	address := clientnet.Of(a.From)
	pair := c.pairs.get(hash(address + a.Principal))
	if a.Correct {
		pair.succeeded = true
		return 0
	}
	// Take a token from each bucket, unless the client repeated its previous wrong secret.
	if secret := hash(a.Secret); pair.lastWrong != secret {
		pair.lastWrong = secret
		pair.bucket.AllowN(now, 1)
		c.addresses.get(hash(address)).bucket.AllowN(now, 1)
		c.principals.get(hash(a.Principal)).bucket.AllowN(now, 1)
		if a.Agent != "" {
			c.agentPairs.get(hash(a.Agent+" "+a.Principal)).bucket.AllowN(now, 1)
			c.agents.get(hash(a.Agent)).bucket.AllowN(now, 1)
		}
	}
	return 0
}

// Wait returns how long a client has to wait before it may try a principal's secret. It records
// nothing, so that a server can call it before it spends time on checking the secret.
func (c *Counter) Wait(now time.Time, a Attempt) time.Duration {
	address, principal := clientnet.Of(a.From), a.Principal
	// A throttled attempt costs the client nothing, so it must not create entries, which evict others.
	// Use only table.find, which returns nil instead of creating one.
	pair := c.pairs.find(hash(address + principal))
	wait := pair.wait(now, 1)
	if pair == nil || !pair.succeeded { // an earlier login exempts the pair from the other limits
		wait = max(wait, c.addresses.find(hash(address)).wait(now, 1))
		if a.Agent != "" {
			wait = max(wait, c.agentPairs.find(hash(a.Agent+" "+principal)).wait(now, 1), c.agents.find(hash(a.Agent)).wait(now, 1))
		}
		if c.principals.find(hash(principal)).wait(now, 1) > 0 {
			// The principal is under attack. Require a full bucket, that is, no recent failure from
			// this address.
			wait = max(wait, pair.wait(now, pairLimit.burst))
		}
	}
	return wait
}

type digest = [sha256.Size]byte

func hash(text string) digest { return sha256.Sum256([]byte(text)) }

// entry tracks the failed logins of an address, a principal or a pair of both.
type entry struct {
	bucket    *rate.Limiter // holds one token for each failure that is allowed without delay
	succeeded bool          // for a pair: this address has logged in as this principal
	lastWrong digest        // for a pair: the hash of the last wrong secret
}

// wait returns the time until n more wrong logins are allowed. A nil entry has no failures.
func (e *entry) wait(now time.Time, n int) time.Duration {
	if e == nil {
		return 0
	}
	missing := float64(n) - e.bucket.TokensAt(now)
	if missing <= 0 {
		return 0
	}
	return time.Duration(missing / float64(e.bucket.Limit()) * float64(time.Second))
}

// maxEntries is the maximum size of one generation of a table.
const maxEntries = 10_000

// table is an approximate LRU cache with two generations. When the young generation is full, it
// replaces the older one, which is dropped. Looking up an older entry copies it to the young
// generation.
type table struct {
	limit        limit
	young, older map[digest]*entry
}

func newTable(l limit) table { return table{limit: l, young: map[digest]*entry{}} }

// find returns the entry for key, or nil if there is none.
func (t *table) find(key digest) *entry {
	if e := t.young[key]; e != nil {
		return e
	}
	e := t.older[key]
	if e != nil {
		t.put(key, e)
	}
	return e
}

// get returns the entry for key, creating it if needed.
func (t *table) get(key digest) *entry {
	e := t.find(key)
	if e == nil {
		e = &entry{bucket: rate.NewLimiter(rate.Every(t.limit.every), t.limit.burst)}
		t.put(key, e)
	}
	return e
}

// put adds e to the young generation.
func (t *table) put(key digest, e *entry) {
	if len(t.young) >= maxEntries {
		t.young, t.older = make(map[digest]*entry, maxEntries), t.young
	}
	t.young[key] = e
}
