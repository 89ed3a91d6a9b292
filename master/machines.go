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
	"mezzo/api/link"
	replica "mezzo/api/replog"
)

// callers says which machines may call each gRPC service. The empty kind stands for everybody:
// that service checks its callers itself.
var callers = map[string]authority.Kind{
	link.AgentLink_ServiceDesc.ServiceName:  authority.Agent,
	replica.Replica_ServiceDesc.ServiceName: authority.Master,
	replica.State_ServiceDesc.ServiceName:   "", // tokens: --state_access
}

// machines checks gRPC's callers in a closed cluster. It does so before their message is read, which may
// have many megabytes.
type machines struct {
	secure bool        // the cluster is closed
	state  StateServer // nil: there is none
}

// StateServer serves variables in the log to other programs.
type StateServer interface {
	replica.StateServer
	// Authenticate returns an error unless the call of ctx has a token for any variable at all.
	Authenticate(ctx context.Context) error
}

func machinesOnly(d Deps) machines { return machines{d.Channel.TLS != nil && !d.AnyMachine, d.State} }

// tap checks a call on a connection that gRPC serves.
func (m machines) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	return ctx, m.check(metadata.NewIncomingContext(ctx, info.Header), info.FullMethodName)
}

// admit checks a call on a connection that net/http serves. If it returns false, it has answered the call.
func (m machines) admit(w http.ResponseWriter, r *http.Request) bool {
	err := m.check(metadata.NewIncomingContext(r.Context(), metadata.MD{"authorization": r.Header.Values("Authorization")}), r.URL.Path)
	if err != nil {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", strconv.Itoa(int(status.Code(err))))
		w.Header().Set("Grpc-Message", url.PathEscape(status.Convert(err).Message()))
	}
	return err == nil
}

// check returns an error unless the caller may use a method, "/service/name".
func (m machines) check(ctx context.Context, method string) error {
	if !m.secure {
		return nil
	}
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	kind, known := callers[service]
	if !known {
		return status.Errorf(codes.PermissionDenied, "nobody may call %s: package master lists no callers for it", service)
	}
	if kind == "" && m.state != nil {
		return m.state.Authenticate(ctx)
	}
	if n := machineOf(ctx); kind != "" && n.Kind != kind {
		return status.Errorf(codes.PermissionDenied, "only a machine that joined this cluster as %s may do this: "+
			"start it with --join=TOKEN", kind)
	}
	return nil
}

// machineOf returns the machine that calls, the zero Machine if it showed no certificate.
func machineOf(ctx context.Context) authority.Machine {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return channel.From(ctx).Machine // the call has not reached gRPC yet
	}
	addr := p.Addr
	if through, ok := addr.(*pass); ok {
		addr = through.Addr
	}
	a, direct := addr.(channel.Addr)
	if !direct {
		a = channel.From(ctx) // net/http serves this connection, such as that of `mezzo log`
	}
	return a.Machine
}
