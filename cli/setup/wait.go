package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/access/authority"
	"mezzo/access/socket"
	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

const (
	pollInterval   = 300 * time.Millisecond
	repeatInterval = 15 * time.Second // between two lines of progress that say the same
	// announceTime is how long the leader needs to tell its agents of new masters: a second to notice, and
	// then one heartbeat, with up to 1,500 agents.
	announceTime = 4 * time.Second
)

// await calls poll until it fails or returns "". Any other text says what is missing, and is printed.
//
// Errors: those of poll; errs.Unavailable when ctx ends.
func (r *run) await(ctx context.Context, poll func() (missing string, err error)) error {
	start, printedAt, printed := time.Now(), time.Now(), ""
	for {
		missing, err := poll()
		switch {
		case missing == "" && err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("%s: %w. You can run this command again: %w", cmp.Or(printed, missing), context.Cause(ctx), errs.Unavailable)
		case err != nil:
			return err
		case missing != printed:
			fmt.Fprintf(r.Progress, "waiting: %s\n", missing)
			printed, printedAt = missing, time.Now()
		case time.Since(printedAt) >= repeatInterval:
			fmt.Fprintf(r.Progress, "still waiting after %s: %s\n", time.Since(start).Round(time.Second), missing)
			printedAt = time.Now()
		}
		_ = pause.For(ctx, pollInterval) // the next round reports the end of ctx
	}
}

// reachMasters waits until a master of the token's cluster answers at one of the addresses. If no address accepts a connection,
// the addresses are probably wrong, so reachMasters gives up after r.ConnectWait, if that is set.
//
// Errors: errs.Invalid if all addresses belong to other clusters; errs.Unavailable.
func (r *run) reachMasters(ctx context.Context) error {
	transport := liveness.Transport(authority.Joining(*r.token))
	defer transport.CloseIdleConnections()
	fmt.Fprintf(r.Progress, "connecting to %s\n", strings.Join(r.masters, ", "))
	lastContact := time.Now()
	return r.await(ctx, func() (missing string, _ error) {
		var failures sync.Map // by address
		_, err := liveness.First(ctx, r.masters, func(ctx context.Context, addr string) (any, error) {
			err := getJSON(ctx, client.Daemon{Addr: addr, TLS: true}, transport, discovery.Path, &discovery.Cluster{})
			failures.Store(addr, err)
			return nil, err
		})
		if err == nil {
			return "", nil
		}
		now := time.Now()
		foreign := 0
		var reasons []string
		for _, addr := range r.masters {
			failure, _ := failures.Load(addr)
			err, _ := failure.(error) // liveness.First has asked all addresses, and each has failed
			op, ok := errors.AsType[*net.OpError](err)
			if errors.Is(err, authority.ErrOtherCluster) {
				foreign++
			} else if !ok || op.Op != "dial" { // a master may be starting there
				lastContact = now
			}
			reasons = append(reasons, fmt.Sprintf("%s (%s)", addr, reasonOf(err)))
		}
		missing = "no master answers at " + strings.Join(reasons, ", ")
		switch {
		case foreign == len(r.masters):
			return "", fmt.Errorf("the token is not for the cluster at %s, or is from before its certificate authority was replaced: "+
				"`sudo mezzo token` on a master prints the right command: %w", strings.Join(r.masters, ", "), errs.Invalid)
		case r.ConnectWait > 0 && now.Sub(lastContact) >= r.ConnectWait:
			return missing, fmt.Errorf("%s. `sudo mezzo token` on a master prints the right address. If yours is right, check that the "+
				"master runs, and that no firewall blocks its port. To wait longer, set --timeout: %w", missing, errs.Unavailable)
		}
		return missing, nil
	})
}

// reasonOf returns why a request has failed. It omits the local port, which differs with each attempt.
func reasonOf(err error) string {
	if errors.As(err, new(*net.DNSError)) {
		return "the name does not resolve"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	return err.Error()
}

const maxAnswerBytes = 1 << 20

func getJSON(ctx context.Context, from client.Daemon, transport http.RoundTripper, path string, into any) error {
	ctx, cancel := client.WithTimeout(ctx)
	defer cancel()
	from.HTTP = &http.Client{Transport: transport}
	return from.Do(ctx, client.Request{Path: path, MaxBytes: maxAnswerBytes}, into)
}

// awaitDaemon is await for a daemon that systemd runs. It gives up if the daemon keeps failing, and adds the end of its
// log to any error.
func (r *run) awaitDaemon(ctx context.Context, d *daemon, poll func() (missing string, err error)) error {
	unit := Unit(d.kind)
	before := math.MaxInt // the lowest count of restarts so far; systemd resets it only when the start begins
	err := r.await(ctx, func() (string, error) {
		missing, err := poll()
		if missing == "" || err != nil {
			return missing, err
		}
		if err := r.checkNotRevoked(ctx, d); err != nil {
			return missing, err
		}
		s, err := r.Units.State(ctx, unit)
		before = min(before, s.Restarts)
		if err == nil && (s.Failed || s.Restarts >= before+2) {
			err = fmt.Errorf("the %s fails. Correct the cause, and run this command again: %w", d.kind, errs.Unavailable)
		}
		return missing, err
	})
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), liveness.CallTimeout)
		defer cancel()
		if log := r.Units.Log(ctx, unit); log != "" {
			fmt.Fprintf(r.Progress, "`journalctl -u %s` ends with:\n  %s\n", unit, strings.ReplaceAll(log, "\n", "\n  "))
		}
	}
	return err
}

// checkNotRevoked returns an error if the masters that Join was given refuse the daemon's certificate.
//
//mezzo:readstext of Go's TLS
func (r *run) checkNotRevoked(ctx context.Context, d *daemon) error {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	transport := liveness.Transport(authority.Client(d.machine.Identity, authority.Master))
	transport.DisableKeepAlives = true
	_, err := liveness.First(ctx, r.masters, func(ctx context.Context, addr string) (any, error) {
		var counts atomic.Bool // Anyone can send an alert during the handshake, so only a verified master's answer counts.
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeDone: func(s tls.ConnectionState, err error) {
			counts.Store(err == nil && !r.isOwnMaster(s.PeerCertificates[0]))
		}})
		err := getJSON(ctx, client.Daemon{Addr: addr, TLS: true}, transport, discovery.Path, &discovery.Cluster{})
		if !counts.Load() {
			return nil, errors.New("no other master answers")
		}
		return nil, err
	})
	// Go has no error type for this alert. An expired or a foreign certificate causes a different one.
	if err == nil || !strings.Contains(err.Error(), "remote error: tls: bad certificate") {
		return nil
	}
	dir := r.identityDir(d)
	if d.kind == authority.Master {
		dir = d.flag("work_dir") // its log has lost its vote too
	}
	return failure.Unauthenticated.Errorf("the masters refuse this %s's certificate; "+
		"`sudo mezzo admin authority` on a master shows whether it was revoked. To join "+
		"with a new one, run `systemctl stop %s`, move %s away, and run this command again: %w", d.kind, Unit(d.kind), dir, errs.Conflict)
}

// isOwnMaster reports whether a certificate is that of this machine's master. A removed master never learns that it was
// revoked, so it still accepts its own certificate.
func (r *run) isOwnMaster(c *x509.Certificate) bool {
	m, _ := authority.MachineOf(c)
	return r.master.machine != nil && m.ID == r.master.machine.Identity().Machine.ID
}

// awaitMaster waits until the master has the log, and its vote if one is due. isNew is true if it has just joined.
func (r *run) awaitMaster(ctx context.Context, isNew bool) error {
	p := replicaProgress{addr: r.result.Master}
	err := r.awaitDaemon(ctx, r.master, func() (string, error) {
		return p.missing(r.Replicas(ctx, p.addr, r.master.machine.Identity())), nil
	})
	if err != nil {
		return err
	}
	r.result.Voters = p.voters
	if isNew && len(p.voters) > 1 { // agents that know only the first master must not lose it yet
		fmt.Fprintln(r.Progress, "waiting: the agents are learning about the new masters")
		return pause.For(ctx, announceTime)
	}
	return nil
}

// awaitAgent waits until the agent has registered with the leader. It asks the agent through root's socket.
func (r *run) awaitAgent(ctx context.Context) error {
	checkKernel := r.watchForRefusal(ctx)
	return r.awaitDaemon(ctx, r.agent, func() (string, error) {
		var metrics map[string]float64
		if askAsRoot(ctx, r.agent, "/metrics/snapshot", &metrics) != nil {
			return "the agent is starting", nil
		}
		if metrics["slave/registered"] != 1 {
			return "the agent is registering with the leading master", checkKernel()
		}
		return "", nil
	})
}

// askAsRoot gets a path of one of this machine's daemons through root's socket.
func askAsRoot(ctx context.Context, d *daemon, path string, into any) error {
	addr := net.JoinHostPort("127.0.0.1", d.flag("port"))
	file := socket.Find(ctx, addr)
	if file == "" {
		return fmt.Errorf("the %s has no socket: %w", d.kind, errs.Unavailable)
	}
	transport := liveness.Transport(nil)
	transport.DisableKeepAlives = true
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return liveness.Dial(ctx, "unix", file) }
	return getJSON(ctx, client.Daemon{Addr: addr}, transport, path, into)
}
