// Package guesses makes guessing passwords slow.
//
// Problem: somebody who may try a thousand passwords in a second finds the weak ones. Locking the
// login after a few wrong tries is worse: then anybody can lock out its owner, and a framework
// whose login is locked loses its cluster.
//
// Idea: wrong logins are counted for each pair of an address and a principal. After a few, this
// address has to wait before it can try this principal again, with the right password too:
// otherwise the answer would still say which guess is right. Others are not affected. Two more
// counters stop guessers who change the principal or the address:
//
//   - An address with many wrong logins has to wait for all principals, except for those that it
//     has logged in as before.
//   - While many addresses guess the password of one principal, an address that was wrong once has
//     to wait longer. An address that comes for the first time can still log in.
//
// A program that repeats the same wrong password learns nothing from it, so only the first time
// counts. A framework with an outdated password doesn't lock out others on its machine.
package guesses

import (
	"crypto/sha256"
	"net/netip"
	"time"

	"golang.org/x/time/rate"
)

// limit describes a token bucket: how many wrong logins are allowed without delay, and how often one more is
// allowed after that.
type limit struct {
	free  int
	every time.Duration
}

var (
	ofPair      = limit{5, 30 * time.Second}
	ofAddress   = limit{50, 3 * time.Second}
	ofPrincipal = limit{100, 3 * time.Second}
)

// Counter counts wrong logins. To bound its memory, it forgets the least recently used entries. It is not safe for
// concurrent use.
type Counter struct {
	pairs, addresses, principals table
}

// New returns a Counter without wrong logins.
func New() *Counter {
	return &Counter{
		pairs: newTable(ofPair), addresses: newTable(ofAddress), principals: newTable(ofPrincipal),
	}
}

// Attempt is a login whose secret the server has already checked. Right is the result.
type Attempt struct {
	From              netip.Addr
	Principal, Secret string
	Right             bool
}

// Try records an attempt, and returns how long the client has to wait before it may try again. If that is 0, the
// server accepts or refuses the login according to a.Right. Otherwise it must refuse the login without revealing
// whether the secret was right.
func (c *Counter) Try(now time.Time, a Attempt) time.Duration {
	address, principal := network(a.From), hash(a.Principal)
	pair := c.pairs.get(hash(address + a.Principal))
	wait := pair.wait(now, 1)
	if !pair.known {
		wait = max(wait, c.addresses.get(hash(address)).wait(now, 1))
		if c.principals.get(principal).wait(now, 1) > 0 {
			wait = max(wait, pair.wait(now, ofPair.free))
		}
	}
	if wait > 0 {
		return wait
	}
	if a.Right {
		pair.known = true
		return 0
	}
	if secret := hash(a.Secret); pair.wrong != secret {
		pair.wrong = secret
		pair.left.AllowN(now, 1)
		c.addresses.get(hash(address)).left.AllowN(now, 1)
		c.principals.get(principal).left.AllowN(now, 1)
	}
	return 0
}

// network returns the address range that counts as one client: a single IPv4 address, or an IPv6 /64 network,
// which is what one customer of an internet provider gets.
func network(a netip.Addr) string {
	a = a.Unmap().WithZone("")
	if a.Is6() {
		p, _ := a.Prefix(64) // fails only for IPv4
		return p.String()
	}
	return a.String() + "/32"
}

type sum = [sha256.Size]byte

func hash(text string) sum { return sha256.Sum256([]byte(text)) }

// entry has the wrong logins of an address, a principal or a pair of both.
type entry struct {
	left  *rate.Limiter // has a token for each wrong login that is still free
	known bool          // for a pair: this address has logged in as this principal
	wrong sum           // for a pair: the hash of the last wrong secret
}

// wait returns the time until n more wrong logins are allowed.
func (e *entry) wait(now time.Time, n int) time.Duration {
	missing := float64(n) - e.left.TokensAt(now)
	if missing <= 0 {
		return 0
	}
	return time.Duration(missing / float64(e.left.Limit()) * float64(time.Second))
}

// maxEntries bounds a generation of a table.
const maxEntries = 10_000

// table keeps recently used entries in two generations. When the young one is full, it replaces the older one,
// which is dropped. Using an older entry copies it to the young generation.
type table struct {
	limit        limit
	young, older map[sum]*entry
}

func newTable(l limit) table { return table{limit: l, young: map[sum]*entry{}} }

// get returns the entry for key, creating it if needed.
func (t *table) get(key sum) *entry {
	if e := t.young[key]; e != nil {
		return e
	}
	e := t.older[key]
	if e == nil {
		e = &entry{left: rate.NewLimiter(rate.Every(t.limit.every), t.limit.free)}
	}
	if len(t.young) >= maxEntries {
		t.young, t.older = make(map[sum]*entry, maxEntries), t.young
	}
	t.young[key] = e
	return e
}
