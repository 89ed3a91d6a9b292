package guesses_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"mezzo/access/guesses"
)

// fixture drives a Counter with a simulated clock.
type fixture struct {
	t       *testing.T
	counter *guesses.Counter
	now     time.Time
}

func newFixture(t *testing.T) *fixture {
	return &fixture{t: t, counter: guesses.New(), now: time.Date(2026, 12, 18, 12, 0, 0, 0, time.UTC)}
}

// login records an attempt and returns how long the client must wait. The correct secret is "right".
func (f *fixture) login(from, principal, secret string) time.Duration {
	return f.counter.Try(f.now,
		guesses.Attempt{From: netip.MustParseAddr(from), Principal: principal, Secret: secret, Correct: secret == "right"})
}

// guess tries different wrong secrets until the client has to wait. It returns the number of guesses
// that were not throttled, at most 1000.
func (f *fixture) guess(from, principal string) int {
	for n := range 1000 {
		// Including the time keeps secrets distinct across calls. A repeated secret would not count.
		if f.login(from, principal, fmt.Sprint("guess ", n, f.now)) > 0 {
			return n
		}
	}
	return 1000
}

// wantAllowed checks that a login with the correct secret is not throttled.
func (f *fixture) wantAllowed(from, principal string) {
	f.t.Helper()
	if wait := f.login(from, principal, "right"); wait != 0 {
		f.t.Errorf("%s from %s has to wait %v", principal, from, wait)
	}
}

// wantThrottled checks that even a login with the correct secret is throttled.
func (f *fixture) wantThrottled(from, principal string) {
	f.t.Helper()
	if f.login(from, principal, "right") == 0 {
		f.t.Errorf("%s from %s does not have to wait", principal, from)
	}
}

// TestGuessing checks that an address gets five guesses at a principal's password and then about one
// every 30 seconds, without affecting other addresses or principals.
func TestGuessing(t *testing.T) {
	f := newFixture(t)
	if n := f.guess("10.0.0.1", "ann"); n != 5 {
		t.Errorf("%d guesses allowed without delay, want 5", n)
	}
	f.wantThrottled("10.0.0.1", "ann") // otherwise the guesser would know that this one is right
	f.wantAllowed("10.0.0.2", "ann")
	f.wantAllowed("10.0.0.1", "bob")
	if wait := f.login("10.0.0.1", "ann", "right"); wait > 30*time.Second {
		t.Errorf("wait = %v, want at most 30s", wait)
	}
	f.now = f.now.Add(30 * time.Second)
	f.wantAllowed("10.0.0.1", "ann")

	// Start afresh and guess for a whole day. One guess per 30 seconds makes 2880, plus the first
	// five.
	f.now = f.now.Add(24 * time.Hour)
	tried := 0
	for range 24 * 60 {
		f.now = f.now.Add(time.Minute)
		tried += f.guess("10.0.0.1", "ann")
	}
	if tried > 3000 {
		t.Errorf("%d guesses in a day, want at most 3000", tried)
	}
}

// TestOutdatedPassword checks that a program that repeats one wrong password doesn't lock out others
// on its machine.
func TestOutdatedPassword(t *testing.T) {
	f := newFixture(t)
	for range 1000 {
		if f.login("10.0.0.1", "spark", "outdated") != 0 {
			t.Fatal("a repeated wrong password was throttled")
		}
	}
	f.wantAllowed("10.0.0.1", "spark")
}

// TestManyPrincipals checks that an address is throttled after 50 guesses, even if it spreads them
// over many principals.
func TestManyPrincipals(t *testing.T) {
	f := newFixture(t)
	f.wantAllowed("10.0.0.1", "spark")
	tried := 0
	for n := range 100 {
		tried += f.guess("10.0.0.1", fmt.Sprint("user ", n))
	}
	if tried > 50 {
		t.Errorf("%d guesses allowed without delay, want at most 50", tried)
	}
	f.wantThrottled("10.0.0.1", "ann")
	f.wantAllowed("10.0.0.1", "spark") // exempt, because spark has logged in from this address before
	f.wantAllowed("10.0.0.2", "ann")
}

// TestManyAddresses checks that after 100 guesses at one principal's password, each further address
// gets only one guess, and that the owner can still log in.
func TestManyAddresses(t *testing.T) {
	f := newFixture(t)
	tried := 0
	for n := range 250 {
		tried += f.guess(fmt.Sprint("10.1.0.", n), "ann")
	}
	if tried > 100+250 {
		t.Errorf("%d guesses allowed without delay, want at most 350", tried)
	}
	f.wantAllowed("10.0.0.2", "ann") // from a new address
	f.wantAllowed("10.0.0.2", "ann")
}

// TestNetworks checks that an IPv6 /64 network counts as one client, and that an IPv4-mapped address
// counts as its IPv4 address.
func TestNetworks(t *testing.T) {
	f := newFixture(t)
	f.guess("2001:db8::1", "ann")
	f.wantThrottled("2001:db8::2", "ann")
	f.wantAllowed("2001:db8:0:1::1", "ann")
	f.guess("::ffff:10.0.0.1", "ann")
	f.wantThrottled("10.0.0.1", "ann")
}

// TestEvictionKeepsRecent checks that a recently used entry survives while 100,000 other addresses overflow
// the Counter's tables.
func TestEvictionKeepsRecent(t *testing.T) {
	f := newFixture(t)
	f.guess("10.0.0.1", "ann")
	for n := range 100_000 {
		// Spread n over the last three bytes, starting at 10.1.0.0.
		f.login(fmt.Sprintf("10.%d.%d.%d", 1+n>>16, n>>8&255, n&255), "bob", "x")
		// A table keeps at least the 10,000 most recently used entries, and this check refreshes ann's.
		if n%5000 == 0 {
			f.wantThrottled("10.0.0.1", "ann")
		}
	}
}

// TestThrottledClientCannotEvict checks that a throttled address can't evict other entries by trying many
// principals.
func TestThrottledClientCannotEvict(t *testing.T) {
	f := newFixture(t)
	f.guess("10.0.0.1", "ann")
	f.wantAllowed("10.0.0.2", "spark")
	for n := range 30_000 { // more than the 20,000 entries that a table can hold
		f.login("10.0.0.2", fmt.Sprint("user ", n), "x")
	}
	f.wantThrottled("10.0.0.1", "ann") // the failures are still on record
	f.wantAllowed("10.0.0.2", "spark") // so is the earlier login, which exempts spark
}

// TestLoopbackIsOneClient checks that a local process gains nothing from the 16 million addresses that it can bind.
func TestLoopbackIsOneClient(t *testing.T) {
	f := newFixture(t)
	f.guess("127.0.0.1", "ann")
	for _, from := range []string{"127.9.8.7", "::1", "::ffff:127.0.0.2"} {
		f.wantThrottled(from, "ann")
	}
}
