package master

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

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

// machines checks the certificates of gRPC's callers, if they need one.
type machines struct{ secure bool }

func machinesOnly(d Deps) machines { return machines{d.Channel.TLS != nil && !d.AnyMachine} }

func (m machines) stream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if err := m.check(s.Context(), info.FullMethod); err != nil {
		return err
	}
	return next(srv, s)
}

func (m machines) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if err := m.check(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return next(ctx, req)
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
		return authority.Machine{}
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
