package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

const (
	// pingInterval is the time between two pings, and how long one may take before a new connection
	// is tried.
	pingInterval = liveness.Suspect / 2
	// pingMethod exists in no server. Every release rejects it, and that answer is all that a ping needs.
	pingMethod = "/mezzo.Liveness/Ping"
)

// Replacement pings the server of conn, and blocks as long as conn works. Then it returns a new
// connection from open, and the caller should close conn.
//
// A late ping alone proves nothing, because the server may be busy. So conn is given up only if a new
// connection gets an answer first, or after liveness.CallTimeout. That also ends the wait after a
// partition, when TCP would take up to two minutes to retransmit.
//
// Errors: ctx's cause; those of open.
func Replacement(ctx context.Context, conn *grpc.ClientConn, open func() (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
	for pause.For(ctx, pingInterval) == nil {
		if fresh, err := check(ctx, conn, open); fresh != nil || err != nil {
			return fresh, err
		}
	}
	return nil, context.Cause(ctx)
}

// check pings once. It returns a replacement for conn, or nil if none is needed.
func check(ctx context.Context, conn *grpc.ClientConn, open func() (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
	pending, cancel := context.WithCancel(ctx) // ends with the ping on conn
	defer cancel()
	result := make(chan codes.Code, 1)
	go func() {
		result <- ping(pending, conn, liveness.CallTimeout)
		cancel()
	}()
	for next := time.Now().Add(pingInterval); pause.For(pending, time.Until(next)) == nil && pending.Err() == nil; {
		next = time.Now().Add(liveness.Suspect)
		fresh, err := open()
		if err != nil {
			return nil, err
		}
		code := ping(pending, fresh, liveness.Suspect)
		answered := code != codes.DeadlineExceeded && code != codes.Canceled && code != codes.Unavailable
		// A server that resumes after a pause answers on both connections at once. conn wins such a tie.
		if answered && pause.For(pending, liveness.HeadStart) == nil {
			return fresh, nil
		}
		_ = fresh.Close()
	}
	if <-result == codes.DeadlineExceeded && ctx.Err() == nil {
		return open()
	}
	return nil, nil // conn has answered, or it broke and gRPC reconnects it
}

// ping calls the server, and returns how the call ended.
func ping(ctx context.Context, conn *grpc.ClientConn, limit time.Duration) codes.Code {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return status.Code(conn.Invoke(ctx, pingMethod, &emptypb.Empty{}, &emptypb.Empty{}, grpc.WaitForReady(true)))
}
