package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"

	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/localaddr"
)

// A task on the host's network can connect to anything that its worker can, except to other tasks: see
// Job.ClusterRange. A task with a network of its own can reach less: see Job.OwnNetwork. Neither must get around
// that through its URIs.

// closedError refuses a destination that the job's task can't reach either. Its class is errs.Invalid.
type closedError struct {
	addr     netip.Addr
	why, fix string
}

func (e closedError) Error() string {
	return fmt.Sprintf("%s %s, so a task with a network of its own can't fetch from there%s", e.addr, e.why, e.fix)
}

func (closedError) Unwrap() error { return errs.Invalid }

var errInCluster = invalid("a URI can't name an address of the cluster network: publish the server's port, and use that")

// isRestricted reports whether the job must not reach some addresses.
func (w *worker) isRestricted() bool { return w.OwnNetwork || w.ClusterRange.IsValid() }

// remoteAddresses returns the IP addresses of a host.
//
// Errors: errInCluster; with Job.OwnNetwork, a closedError if the task can't reach the port at one of them.
func (w *worker) remoteAddresses(ctx context.Context, host, port string) ([]string, error) {
	found, err := liveness.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, text := range found {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		if w.ClusterRange.Contains(addr.WithZone("").Unmap()) {
			return nil, errInCluster
		}
		isOwn, err := localaddr.Is(addr)
		if err != nil {
			return nil, err
		}
		number, _ := strconv.ParseUint(port, 10, 16) // 0 if it is unknown
		if err := w.checkReach(netip.AddrPortFrom(addr.WithZone("").Unmap(), uint16(number)), isOwn); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// checkReach returns a closedError if the job's task can't reach a destination. The error names the rule that would allow it.
func (w *worker) checkReach(to netip.AddrPort, isOwn bool) error {
	if !w.OwnNetwork {
		return nil
	}
	addr := to.Addr()
	if !addr.IsGlobalUnicast() && !addr.IsLinkLocalUnicast() { // the first includes private networks
		return closedError{addr: addr, why: "is not an address of another machine"}
	}
	rules := w.Reach
	rules.Open = false
	rule := rules.Decide(to, isOwn)
	if rule.Allow {
		return nil
	}
	why, target := rule.Explain(to)
	return closedError{addr, why, rules.Fix(target.String())}
}

// dialRemote returns a function that dials like dial, but only remoteAddresses. It connects to the
// addresses that it has checked, because a second lookup could return others.
func (w *worker) dialRemote(dial liveness.DialFunc) liveness.DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		ips, err := w.remoteAddresses(ctx, host, port)
		for _, ip := range ips {
			var conn net.Conn
			if conn, err = dial(ctx, network, net.JoinHostPort(ip, port)); err == nil {
				return conn, nil
			}
		}
		return nil, err
	}
}

// checkRemote returns an error if the job must not reach the host of a URL. It is for connections that a proxy or the
// Hadoop client makes, so it accepts a name that this machine can't resolve.
func (w *worker) checkRemote(ctx context.Context, u *url.URL) error {
	host, port := u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	if !w.isRestricted() || host == "" {
		return nil
	}
	_, err := w.remoteAddresses(ctx, host, port)
	if _, closed := errors.AsType[closedError](err); closed || errors.Is(err, errInCluster) {
		return err
	}
	return nil
}
