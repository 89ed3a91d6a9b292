package replog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"mezzo/api/errs"
	"mezzo/api/wire/features"
	api "mezzo/api/wire/replog"
	"mezzo/replog/paxos"
)

// Server returns the gRPC service through which other replicas and operators reach this one.
func (l *Log) Server() api.ReplicaServer { return &server{l: l} }

type server struct {
	api.UnimplementedReplicaServer
	l *Log
}

// Deliver passes messages from another replica to the log's loop. While the loop's inbox is full,
// Deliver stops reading from the stream, which slows the sender down.
func (s *server) Deliver(stream api.Replica_DeliverServer) error {
	for isFirst := true; ; isFirst = false {
		p, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return stream.SendAndClose(&api.Delivered{})
		}
		if err != nil {
			return err
		}
		if isFirst {
			if err := s.admit(stream.Context(), p); err != nil {
				return RPCError(err)
			}
		}
		m, err := decode(p)
		if err != nil {
			return status.Error(codes.InvalidArgument, err.Error())
		}
		m.Leeway = min(m.Leeway, uint32(maxLeeway/s.l.cfg.Tick)) // One wrong value must not prevent elections for good.
		select {
		case s.l.inbox <- m:
		case <-s.l.ended:
			return status.Error(codes.Unavailable, ErrClosed.Error())
		}
	}
}

// admit checks the first message of a stream. It refuses a sender that is too old, that requires a feature unknown to this release,
// or that has another tick, and shows the reason in Status.
func (s *server) admit(ctx context.Context, first *api.Message) error {
	sender := fmt.Sprintf("the replica at %.100q", first.GetAddr())
	if err := features.Replicas.CheckPeer(first.GetFeatures(), sender, "upgrade this master"); err != nil {
		_ = s.l.do(ctx, func(lp *loop) { lp.reportProblem("", errs.Text(err)) })
		return err
	}
	if err := checkTick(first, s.l.cfg.Tick); err != nil {
		_ = s.l.do(ctx, func(lp *loop) { lp.reportConflict(errs.Text(err)) })
		return err
	}
	return nil
}

// Status implements api.ReplicaServer.
func (s *server) Status(ctx context.Context, _ *api.StatusRequest) (*api.StatusReply, error) {
	r, err := s.l.Status(ctx)
	return r, RPCError(err)
}

// Read streams the chosen entries in the requested range, clamped to the entries that this replica
// has. A To of 0 means the end of the log.
func (s *server) Read(r *api.ReadRequest, stream api.Replica_ReadServer) error {
	from, to := max(r.GetFrom(), s.l.Begin()), s.l.End()
	if r.GetTo() != 0 {
		to = min(to, r.GetTo())
	}
	for e, err := range s.l.entries(from, to) {
		if err != nil {
			return RPCError(err)
		}
		if err := stream.Send(&api.Entry{Position: e.Position, Ballot: uint64(e.Ballot), Kind: uint32(e.Kind), Data: e.Data}); err != nil {
			return err
		}
	}
	return nil
}

// Change adds or removes a voter. It fails unless this replica is the leader.
func (s *server) Change(ctx context.Context, r *api.ChangeRequest) (*api.ChangeReply, error) {
	var err error
	switch c := r.GetChange().(type) {
	case *api.ChangeRequest_Add:
		err = s.l.Add(ctx, c.Add)
	case *api.ChangeRequest_Remove:
		err = s.l.Remove(ctx, c.Remove)
	default:
		err = errs.Invalid
	}
	return &api.ChangeReply{}, RPCError(err)
}

// RPCError returns the error with the gRPC code that callers expect for its class.
func RPCError(err error) error {
	code := codes.Unknown
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errs.Invalid):
		code = codes.InvalidArgument
	case errors.Is(err, errs.NotFound), errors.Is(err, paxos.ErrUnknown): // ErrUnknown: no such replica
		code = codes.NotFound
	case errors.Is(err, errs.Unavailable), errors.Is(err, paxos.ErrNotLeading):
		code = codes.Unavailable
	case errors.Is(err, paxos.ErrChanging), errors.Is(err, paxos.ErrLimit), errors.Is(err, errs.Unsupported), errors.Is(err, errs.Conflict):
		code = codes.FailedPrecondition
	}
	return status.Error(code, errs.Text(err))
}
