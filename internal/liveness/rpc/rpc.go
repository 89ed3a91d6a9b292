// Package rpc applies the policy of package liveness to gRPC.
//
// It doesn't use gRPC's keepalive pings. grpc-go sends at most one in 10 seconds, which is too slow.
// See Replacement.
package rpc

import (
	"context"
	"net"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"

	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
)

// NewClient returns a client of the server at addr, "host:port". It connects on first use, without a
// proxy. The options must include credentials, and override those of the policy.
func NewClient(addr string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	policy := []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return liveness.Dial(ctx, "tcp", addr) }),
		WithBackoff(backoff.Cluster),
	}
	return grpc.NewClient("passthrough:///"+addr, append(policy, options...)...)
}

// WithBackoff returns the option that spaces a client's attempts to connect.
func WithBackoff(p backoff.Policy) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           grpcbackoff.Config{BaseDelay: p.Min, Multiplier: 1.5, Jitter: 0.2, MaxDelay: p.Max},
		MinConnectTimeout: liveness.CallTimeout,
	})
}

// NewServer returns a server that drops clients that don't complete their handshake. Its listener
// should come from liveness.Listen.
func NewServer(options ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append([]grpc.ServerOption{grpc.ConnectionTimeout(liveness.CallTimeout)}, options...)...)
}
