package master

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/api/limits/ledger"
	"mezzo/api/wire/link"
	replica "mezzo/api/wire/replog"
)

// allowedCallers maps each gRPC service to the kind of machine certificate that its callers need. An
// empty kind means that stateCalls authenticates the callers. In a closed cluster, services that
// are not listed reject all calls.
var allowedCallers = map[string]authority.Kind{
	link.AgentLink_ServiceDesc.ServiceName:  authority.Agent,
	replica.Replica_ServiceDesc.ServiceName: authority.Master,
	replica.State_ServiceDesc.ServiceName:   "", // callers present a token from --state_access
}

// rpcGuard authenticates gRPC calls in a closed cluster, one in which machines need certificates. It
// runs before the request message is read, because that message may be many megabytes long.
type rpcGuard struct {
	closedCluster bool // if false, callers need no certificate
}

// StateServer serves variables in the log to other programs.
type StateServer interface {
	replica.StateServer
	// Authenticate returns an error unless the call carries a token that grants access to at least
	// one variable. It also returns the account that pays for the call.
	Authenticate(ctx context.Context) (account string, err error)
	// Attach gives the server the master's accounts, before the first call.
	Attach(*ledger.Ledger)
}

func newRPCGuard(d Deps) rpcGuard {
	return rpcGuard{closedCluster: d.RequiresMachineCerts()}
}

// RequiresMachineCerts reports whether agents and other masters must present a certificate of the cluster.
func (d *Deps) RequiresMachineCerts() bool {
	return d.Channel.TLS != nil && !d.AllowUncertifiedMachines
}

// withinLimits marks the context of a call that has passed the limits of stateCalls.
type withinLimits struct{}

// tap is the grpc.InTapHandle hook. It checks each call, whether gRPC or net/http serves its connection.
func (g rpcGuard) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	if isStateCall(info.FullMethodName) && ctx.Value(withinLimits{}) == nil {
		return ctx, status.Error(codes.PermissionDenied, "this is the connection of an agent or a replica; open another one for variables")
	}
	return ctx, g.check(ctx, info.FullMethodName)
}

// withTokens returns the context of r with the metadata that gRPC would make of its header Authorization.
func withTokens(r *http.Request) context.Context {
	return metadata.NewIncomingContext(r.Context(), metadata.MD{"authorization": r.Header.Values("Authorization")})
}

// refuseRPC sets a gRPC error in the response headers.
func refuseRPC(w http.ResponseWriter, err error) {
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set("Grpc-Status", strconv.Itoa(int(status.Code(err))))
	w.Header().Set("Grpc-Message", url.PathEscape(status.Convert(err).Message()))
}

// check returns an error unless the caller may use a method, "/service/name".
func (g rpcGuard) check(ctx context.Context, method string) error {
	if !g.closedCluster {
		return nil
	}
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	kind, known := allowedCallers[service]
	if !known {
		return status.Errorf(codes.PermissionDenied, "access to %s is denied: unknown service", service)
	}
	if machine := machineOf(ctx); kind != "" && machine.Kind != kind {
		return status.Errorf(codes.PermissionDenied, "only a machine that joined this cluster as %s may do this: "+
			"start it with --join=TOKEN", kind)
	}
	return nil
}

// machineOf returns the machine identified by the caller's certificate, or the zero Machine if the
// caller presented none.
func machineOf(ctx context.Context) authority.Machine {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return authority.Machine{}
	}
	// Package channel stores the certificate's identity in the connection's remote address. For
	// agents, admission control wraps that address in a ticket.
	addr := p.Addr
	if t, ok := addr.(*ticket); ok {
		addr = t.Addr
	}
	a, direct := addr.(channel.Addr)
	if !direct {
		a = channel.From(ctx) // net/http serves this connection, such as that of `mezzo admin replog`
	}
	return a.Machine
}
