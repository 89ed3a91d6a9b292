package guard

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guesses"
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
)

// ThrottledError rejects a login because too many logins from its address have failed.
type ThrottledError struct{ Seconds int } // how long the caller has to wait

func (e ThrottledError) Error() string {
	return fmt.Sprintf("too many failed login attempts from your address: try again in %d s", e.Seconds)
}

// throttle counts wrong secrets.
type throttle struct {
	mu      sync.Mutex // guards counter
	counter *guesses.Counter
}

// check calls f with the counter, and returns a ThrottledError if f returns a time to wait.
func (t *throttle) check(f func(*guesses.Counter, time.Time) time.Duration) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if wait := f(t.counter, time.Now()); wait > 0 {
		return ThrottledError{Seconds: int(math.Ceil(wait.Seconds()))}
	}
	return nil
}

// CheckPassword checks a principal's secret and returns the caller. After too many wrong logins from the
// address of r, it refuses even the right secret for a while, unless the cluster generated that secret.
//
// Errors: ThrottledError; errs.Unavailable; others if the secret is wrong.
func (g *Guard) CheckPassword(r *http.Request, principal, secret string) (access.Caller, error) {
	return g.checkPassword(&g.clients, r, guesses.Attempt{From: remoteIP(r), Principal: principal, Secret: secret})
}

// CheckForAgent is like CheckPassword for a secret that a client has sent to an agent. It counts wrong
// secrets separately, so that the agent's clients can't lock out the frameworks on the agent's machine.
// agent is the ID of that machine, and q.From the client's address as the agent has reported it.
func (g *Guard) CheckForAgent(r *http.Request, agent string, q password.Question) (access.Caller, error) {
	if !q.From.IsValid() || q.From.IsLoopback() { // the client is on the agent's machine
		q.From = remoteIP(r)
	}
	c, err := g.checkPassword(&g.agents, r, guesses.Attempt{From: q.From, Agent: agent, Principal: q.Principal, Secret: q.Secret})
	if err != nil && !errors.Is(err, errs.Unavailable) {
		// Only a line: the agent writes the entry for the cluster's trail.
		a := g.loginAction(q.Principal).With("agent", agent)
		e := audit.Entry{Account: cmp.Or(a.Object, audit.UnknownAccount), From: q.From.String(), Action: a, Outcome: audit.Failed}
		e.Reason = errs.Text(err)
		writeLine(g.lines, access.Caller{}.String(), stamped(e))
	}
	return c, err
}

// remoteIP returns the address of r's client. It is zero for all clients without an IP address.
func remoteIP(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddr(remoteHost(r))
	return from
}

func (g *Guard) checkPassword(t *throttle, r *http.Request, a guesses.Attempt) (access.Caller, error) {
	// Nobody can guess a generated secret, so a limit would only let a task lock out a framework on its machine.
	if cluster := g.deps.Cluster; cluster != nil {
		if err := cluster.Await(r.Context()); err != nil {
			return access.Caller{}, err
		}
		if c, right := cluster.Generated(a.Principal, a.Secret); right {
			c.Level = cmp.Or(c.Level, g.cfg.Level)
			return c, nil
		}
	}
	admit := func() error {
		return t.check(func(c *guesses.Counter, now time.Time) time.Duration { return c.Wait(now, a) })
	}
	c, correct, err := g.verify(r, password.Question{Principal: a.Principal, Secret: a.Secret, From: a.From, Admit: admit})
	if err == nil {
		a.Correct = correct
		err = t.check(func(c *guesses.Counter, now time.Time) time.Duration { return c.Try(now, a) })
	}
	switch {
	case err != nil:
		return access.Caller{}, err
	case !correct:
		return access.Caller{}, errBadLogin
	}
	return c, nil
}

// verify checks a secret against the server's own file, and then against the cluster's logins. The file
// no longer counts for a principal once the cluster has changed or removed its login. The caller has
// awaited the cluster.
func (g *Guard) verify(r *http.Request, q password.Question) (c access.Caller, correct bool, err error) {
	if g.credentials != nil {
		c, correct = g.credentials.get().Login(q.Principal, q.Secret)
	}
	cluster := g.deps.Cluster
	if cluster == nil {
		return c, correct, nil
	}
	if correct && cluster.View().Check(c) == nil {
		return c, true, nil
	}
	c, correct, err = cluster.Password(r.Context(), q)
	c.Level = cmp.Or(c.Level, g.cfg.Level)
	return c, correct, err
}
