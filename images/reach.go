package images

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"net/netip"

	"mezzo/api/errs"
	"mezzo/api/network/reach"
)

var errInCluster = fmt.Errorf("an image can't come from an address of the cluster network: publish the registry's port, and use that: %w",
	errs.Invalid)

var errMetadataService = errors.New("the pull leads to a link-local address or a metadata service")

type reachKey struct{}

// withReach returns a context whose pulls are for a tenant with these rules.
func withReach(ctx context.Context, rules reach.Rules) context.Context {
	return context.WithValue(ctx, reachKey{}, rules)
}

// outside returns a context whose HTTP requests end with the cause errInCluster if they lead into the cluster network. The
// agent is root, and would reach the tasks of all tenants there. A context covers the requests that containerd's client
// sends with transports of its own, and all redirects.
//
// Requests to a metadata service end with errMetadataService, unless withReach's rules allow them. A tenant's registry can name
// any URL as its source of tokens, and then receives the token that the agent finds there.
func outside(ctx context.Context, clusterRange func() netip.Prefix) (context.Context, context.CancelFunc) {
	rules, _ := ctx.Value(reachKey{}).(reach.Rules)
	ctx, cancel := context.WithCancelCause(ctx)
	refuses := func(address string) bool {
		to, _ := netip.ParseAddrPort(address) // the zero value is in no range
		addr := to.Addr().WithZone("").Unmap()
		isMetadata := !reach.Rules{}.Decide(to, false).Allow // no other machine is closed by default
		switch {
		case clusterRange != nil && clusterRange().Contains(addr):
			cancel(errInCluster)
		case isMetadata && !rules.Decide(to, false).Allow:
			target := reach.Target{Range: netip.PrefixFrom(addr, addr.BitLen()), Port: to.Port()}
			cancel(fmt.Errorf("%w%s: %w", errMetadataService, rules.Fix(target.String()), errs.Invalid))
		default:
			return false
		}
		return true
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(network, address string) {
			if network == "tcp" {
				refuses(address)
			}
		},
		GotConn: func(got httptrace.GotConnInfo) { // the attempt to connect may have gone on
			if refuses(got.Conn.RemoteAddr().String()) {
				_ = got.Conn.Close() // nothing was written
			}
		},
	}), func() { cancel(nil) }
}
