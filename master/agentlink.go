package master

import (
	"cmp"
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

	"mezzo/access"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/audit"
	"mezzo/api/wire/link"
	"mezzo/master/core"
	"mezzo/master/history"
	"mezzo/master/loop"
)

// helloTimeout is the time in which an agent must send its Hello, or the next part of it.
const helloTimeout = 10 * time.Second

// agentLink implements link.AgentLinkServer, the master's end of the gRPC stream that each agent
// keeps open. It passes the agent's messages to the loop as events, and sends the agent the messages
// that the loop queues for it.
type agentLink struct {
	link.UnimplementedAgentLinkServer
	m          *Master
	lastConnID atomic.Uint64 // ConnID of the newest stream
	streams    atomic.Int64  // open streams that were admitted
	// partialHelloBytes is the size of all HelloParts whose Hello is not complete, in bytes.
	partialHelloBytes atomic.Int64
}

// Attach serves one agent's stream until it ends. Only a limited number of agents may register at
// once, so the agent first waits for a registration slot. Reading and writing both block, and only the
// return of Attach interrupts them. So they run in goroutines of their own, which exit soon after that.
func (s *agentLink) Attach(stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster]) error {
	release, err := s.m.admitter.admit(stream.Context())
	defer release()
	l := s.m.loop()
	if err == nil && !l.Status().Leads() {
		err = refusal{reason: "this master no longer leads"}
	}
	if err != nil {
		return refuseStream(stream, err)
	}
	conn := core.ConnID(s.lastConnID.Add(1))
	s.streams.Add(1)
	defer s.streams.Add(-1)
	var feed accessFeed
	out := s.m.toAgents.NewQueue()
	unregisterAbort := l.AfterAbandon(func() { out.Abort(loop.ErrStopped) })
	defer unregisterAbort()
	marks := s.m.history.Load().NewStream()
	w := &agentWriter{link: s, stream: stream, out: out, marks: marks, readDone: make(chan error, 1)}
	s.m.streams.Go(func() { w.readDone <- cmp.Or(s.read(l, stream, conn, out, &feed, marks), out.Reason(), io.EOF) })
	err = w.run(release, &feed)
	out.Abort(nil)
	_ = l.Send(core.AgentDisconnected{Conn: conn})
	return rpcError(err)
}

// read receives and authorizes the agent's Hello, and then forwards the agent's messages to the
// loop. Answers to history queries go straight to the waiting API call instead. read blocks while
// many messages wait for the loop, which applies backpressure to the agent.
func (s *agentLink) read(
	l *loop.Loop, stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster], conn core.ConnID,
	out *loop.AgentQueue, feed *accessFeed, marks *history.Stream,
) error {
	hello, err := s.receiveHello(stream, out)
	if hello == nil {
		return err
	}
	if err := s.m.mayRegister(stream.Context(), hello.GetAgent()); err != nil {
		return err
	}
	if err := marks.Check(hello); err != nil { // The core would act on the agent's tasks at once.
		return err
	}
	ctx := stream.Context()
	feed.start(ctx, s.m.deps.AccessStore, hello)
	err = l.Attach(core.AgentHello{Conn: conn, IP: peerIP(ctx), Machine: machineOf(ctx).ID, Hello: hello}, out)
	for err == nil {
		var m *link.FromAgent
		if m, err = stream.Recv(); err == nil && !s.m.api.DeliverHistoryAnswer(m) {
			err = l.Send(core.AgentMessage{Conn: conn, Message: m})
		}
	}
	return err
}

// maxPartialHelloBytes limits the total size of partly received Hellos, across all agents.
const maxPartialHelloBytes = 2 * link.MaxHelloBytes

// receiveHello returns the Hello that opens a stream. An agent sends it either as one message or as
// a sequence of HelloParts. It returns nil, nil if a message arrives after the timeout; the timer
// has then already closed the queue with an error.
func (s *agentLink) receiveHello(
	stream grpc.BidiStreamingServer[link.FromAgent, link.FromMaster], out *loop.AgentQueue,
) (*link.Hello, error) {
	timer := time.AfterFunc(helloTimeout, func() {
		out.Abort(status.Error(codes.DeadlineExceeded, "the agent did not send its Hello within "+helloTimeout.String()))
	})
	defer timer.Stop()
	var assembler link.HelloAssembler
	var receivedBytes int64 // this stream's part of s.partialHelloBytes
	defer func() { s.partialHelloBytes.Add(-receivedBytes) }()
	for {
		m, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		if !timer.Stop() {
			return nil, nil
		}
		if m.GetHello() != nil && receivedBytes == 0 { // a whole Hello is not valid after a part
			return m.GetHello(), nil
		}
		if m.GetHelloPart() == nil {
			return nil, status.Error(codes.InvalidArgument, "the first message is not Hello")
		}
		size := int64(proto.Size(m))
		receivedBytes += size
		if s.partialHelloBytes.Add(size) > maxPartialHelloBytes {
			return nil, fmt.Errorf("other agents are sending large Hellos, try again: %w", errs.Exhausted)
		}
		switch complete, err := assembler.Add(m.GetHelloPart()); {
		case err != nil:
			return nil, err
		case complete:
			return &assembler.Hello, nil
		}
		timer.Reset(helloTimeout)
	}
}

// masters returns the addresses of all masters, this one first.
func (m *Master) masters() []string {
	if m.contender == nil {
		return []string{m.advertised}
	}
	return m.contender.Masters()
}

// FindLeader tells an agent whose master is silent which master leads.
func (s *agentLink) FindLeader(ctx context.Context, _ *link.FindLeaderRequest) (*link.FindLeaderReply, error) {
	other, err := s.m.admitter.findLeader(ctx)
	if err != nil || other != "" {
		return &link.FindLeaderReply{Leader: other}, rpcError(err)
	}
	// A leader that was frozen or cut off may not have noticed yet that its term is over.
	if !s.m.loop().HoldsLease() {
		return nil, refusal{reason: "this master may no longer lead"}
	}
	return &link.FindLeaderReply{Leader: s.m.masters()[0], Leads: true}, nil
}

// refuseStream converts err to a gRPC error. If err is a refusal, the leader's address and the retry
// delay are sent in the stream's trailer.
func refuseStream(stream grpc.ServerStream, err error) error {
	var r refusal
	if errors.As(err, &r) && r.leader != "" {
		stream.SetTrailer(metadata.Pairs(link.LeaderTrailer, r.leader))
	}
	if r.retryAfter > 0 {
		stream.SetTrailer(link.RetryAfter(r.retryAfter))
	}
	return rpcError(err)
}

// rpcError converts err to a gRPC error whose code matches its class in package errs.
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

// peerIP returns the IP address of the gRPC client of ctx, or "" if it is unknown.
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

// mayRegister returns an error if the ACLs forbid an agent to register. The principal of an agent is
// the ID in its certificate. If no ACL applies, an agent with a certificate may register, because an
// operator has already let its machine join the cluster.
func (m *Master) mayRegister(ctx context.Context, a *v1.AgentInfo) error {
	caller := access.Caller{}
	if machine := machineOf(ctx); machine.ID != "" {
		caller = access.Caller{Principal: machine.ID, Level: access.Admin}
	}
	policy := m.guard.Policy()
	for _, n := range access.Registration(a) {
		if d := policy.Decide(caller, n); !d.Allowed {
			m.guard.AuditEvent(audit.Entry{
				Account: caller.String(), From: fmt.Sprint(peerIP(ctx)), Action: audit.Do("register", "agent", a.GetHostname()),
				Outcome: audit.Denied, Reason: d.String(),
			})
			return status.Error(codes.PermissionDenied, d.String())
		}
	}
	return nil
}
