package master

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"mezzo/api/link"
	"mezzo/internal/errs"
	"mezzo/master/core"
)

const (
	// helloTimeout is the time in which an agent must send its Hello, or the next part of it.
	helloTimeout = 10 * time.Second
	// farewellTimeout is the time that an agent has to read what was sent before its stream was
	// closed.
	farewellTimeout = 5 * time.Second
)

// agentLink implements link.AgentLinkServer.
type agentLink struct {
	link.UnimplementedAgentLinkServer
	m    *Master
	last atomic.Uint64 // ConnID of the newest stream
	// joining is the size of all HelloParts whose Hello is not complete, in bytes.
	joining atomic.Int64
}

// Attach serves one agent's stream until it ends. Reading and writing have a goroutine each,
// since both block; they end soon after Attach returns.
func (s *agentLink) Attach(stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster]) error {
	leave, err := s.m.door.admit(stream.Context())
	defer leave()
	l := s.m.loop()
	if err == nil && !l.leads() {
		err = refusal{reason: "this master no longer leads"}
	}
	if err != nil {
		return refused(stream, err)
	}
	conn := core.ConnID(s.last.Add(1))
	out := s.m.toAgents.NewQueue()
	defer out.Cut(nil)
	read, written := make(chan error, 1), make(chan error, 1)
	s.m.streams.Go(func() { read <- s.read(l, stream, conn, out) })
	s.m.streams.Go(func() { written <- write(stream, out, leave) })
	select {
	case err = <-read:
		out.Cut(nil) // ends the writer
	case err = <-written:
	case <-out.Ended():
		select {
		case err = <-written:
		case <-time.After(farewellTimeout):
			err = errSlow
		}
	}
	_ = l.send(request{event: core.AgentDisconnected{Conn: conn}})
	return rpcError(err)
}

// read gives the agent's messages to the loop. It reads no faster than the loop takes them.
func (s *agentLink) read(
	l *loop, stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster], conn core.ConnID, out *agentQueue,
) error {
	hello, err := s.receiveHello(stream, out)
	if hello == nil {
		return err
	}
	if err := s.m.mayRegister(stream.Context(), hello.GetAgent()); err != nil {
		return err
	}
	ctx := stream.Context()
	err = l.send(request{event: core.AgentHello{Conn: conn, IP: peerIP(ctx), Machine: machineOf(ctx).ID, Hello: hello}, agent: out})
	for err == nil {
		var m *link.FromAgent
		if m, err = stream.Recv(); err == nil && !s.m.isAnswer(m) {
			err = l.send(request{event: core.AgentMessage{Conn: conn, Message: m}})
		}
	}
	return err
}

// maxJoiningBytes bounds the parts of Hellos that wait for their last part, of all
// agents together.
const maxJoiningBytes = 2 * link.MaxHelloBytes

// receiveHello returns the Hello that opens a stream, which an agent sends whole or in parts. If
// both results are nil, out was cut with the reason.
func (s *agentLink) receiveHello(stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster], out *agentQueue) (*link.Hello, error) {
	late := time.AfterFunc(helloTimeout, func() {
		out.Cut(status.Error(codes.DeadlineExceeded, "the agent did not send its Hello within "+helloTimeout.String()))
	})
	defer late.Stop()
	var joined link.Joined
	var receivedBytes int64 // this stream's part of s.joining
	defer func() { s.joining.Add(-receivedBytes) }()
	for {
		m, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		if !late.Stop() {
			return nil, nil
		}
		if m.GetHello() != nil && receivedBytes == 0 {
			return m.GetHello(), nil
		}
		if m.GetHelloPart() == nil {
			return nil, status.Error(codes.InvalidArgument, "the first message is not Hello")
		}
		size := int64(proto.Size(m))
		receivedBytes += size
		if s.joining.Add(size) > maxJoiningBytes {
			return nil, fmt.Errorf("other agents are sending large Hellos, try again: %w", errs.Exhausted)
		}
		switch whole, err := joined.Add(m.GetHelloPart()); {
		case err != nil:
			return nil, err
		case whole:
			return &joined.Hello, nil
		}
		late.Reset(helloTimeout)
	}
}

// write sends the messages in out until the queue is closed. The first message ends the
// agent's registration: it calls leave.
func write(stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster], out *agentQueue, leave func()) error {
	for range out.Ready() {
		leave()
		batch, closed, err := out.Take()
		for _, m := range batch {
			if err := stream.Send(m); err != nil {
				return err
			}
		}
		if closed {
			return err
		}
	}
	return nil
}

// refused returns err as a gRPC error. Further details of a refusal go into the trailer.
func refused(stream grpc.ServerStream, err error) error {
	var r refusal
	if errors.As(err, &r) && r.leader != "" {
		stream.SetTrailer(metadata.Pairs(link.LeaderTrailer, r.leader))
	}
	if r.comeBack > 0 {
		stream.SetTrailer(link.ComeBack(r.comeBack))
	}
	return rpcError(err)
}

// rpcError returns err with the gRPC code of its class.
func rpcError(err error) error {
	if errors.Is(err, io.EOF) {
		return nil // the agent closed its side
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	code := codes.Unknown
	for _, c := range []struct {
		class error
		code  codes.Code
	}{
		{errs.Invalid, codes.InvalidArgument},
		{errs.Conflict, codes.FailedPrecondition},
		{errs.Exhausted, codes.ResourceExhausted},
		{errs.Unavailable, codes.Unavailable},
	} {
		if errors.Is(err, c.class) {
			code = c.code
			break
		}
	}
	return status.Error(code, errs.Text(err))
}

func peerIP(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	ip, _, err := net.SplitHostPort(p.Addr.String())
	if err != nil {
		return p.Addr.String()
	}
	return ip
}
