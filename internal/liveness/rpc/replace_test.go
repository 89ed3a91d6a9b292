package rpc_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"mezzo/internal/liveness/rpc"
	"mezzo/internal/pause"
)

// TestSlowServerKeepsItsConnection checks, on a fake clock, that late answers alone don't cost a
// connection until they take longer than liveness.CallTimeout.
func TestSlowServerKeepsItsConnection(t *testing.T) {
	for delay, replaced := range map[time.Duration]bool{0: false, 1500 * time.Millisecond: false, 20 * time.Second: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			l := bufconn.Listen(1 << 16)
			server := rpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error { return pause.For(s.Context(), delay) }))
			go func() { _ = server.Serve(l) }()
			defer server.Stop()
			open := func() (*grpc.ClientConn, error) {
				return rpc.NewClient("server", grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
			}
			conn, err := open()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Minute, cancel)
			defer cancel()
			fresh, err := rpc.Replacement(ctx, conn, open)
			if fresh != nil {
				defer fresh.Close()
			}
			if (fresh != nil) != replaced {
				t.Errorf("answers take %v: replaced is %v, %v", delay, fresh != nil, err)
			}
		})
	}
}
