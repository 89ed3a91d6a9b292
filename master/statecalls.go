package master

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/codec"
	replica "mezzo/api/wire/replog"
	"mezzo/internal/deadline"
	"mezzo/internal/lanes"
)

const (
	// stateCallWidth is how many calls of one account gRPC serves at a time. Each may hold an answer of some MiB.
	stateCallWidth = 8
	// stateCallTimeout limits a call from its first byte to the last byte of its answer.
	stateCallTimeout = 2 * time.Minute
	// stateCallCopies is how many copies of a call's bytes the master holds until the call is in the log and answered.
	stateCallCopies = 6
)

// stateCalls charges the calls of the service State to their accounts, before gRPC sees them. Behind net/http, gRPC
// would buffer a body of any size, and decode any number of elements.
type stateCalls struct {
	state            StateServer
	requests, memory *ledger.Shared
	turns            *lanes.Lanes // by account
	next             http.Handler
}

func newStateCalls(state StateServer, l *ledger.Ledger, next http.Handler) *stateCalls {
	return &stateCalls{state, l.Shared(ledger.Requests), l.Shared(ledger.CallMemory), lanes.New(stateCallWidth), next}
}

// isStateCall reports whether a method, "/service/name", belongs to the service State. gRPC accepts one without the first slash.
func isStateCall(method string) bool {
	return strings.HasPrefix(strings.TrimPrefix(method, "/"), replica.State_ServiceDesc.ServiceName+"/")
}

// limitStateHandlers lets each account run stateCallWidth handlers of the service State at a time. The turns of stateCalls
// don't ensure that: when a caller cancels, gRPC ends the request at once, and the handler goes on.
func limitStateHandlers(state StateServer) grpc.UnaryServerInterceptor {
	running := lanes.New(stateCallWidth)
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		if !isStateCall(info.FullMethod) {
			return handler(ctx, request)
		}
		account, err := state.Authenticate(ctx)
		if err != nil {
			return nil, err
		}
		leave, err := running.Enter(ctx, account)
		if err != nil {
			return nil, status.FromContextError(err).Err()
		}
		defer leave()
		return handler(ctx, request)
	}
}

// ServeHTTP implements http.Handler.
func (s *stateCalls) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := s.serve(w, r); err != nil {
		refuseRPC(w, err)
	}
}

// serve returns a gRPC error unless it has passed the call on.
func (s *stateCalls) serve(w http.ResponseWriter, r *http.Request) error {
	account, err := s.state.Authenticate(withTokens(r))
	if err != nil {
		return err
	}
	control, end := http.NewResponseController(w), time.Now().Add(stateCallTimeout)
	_, _ = control.SetReadDeadline(end), control.SetWriteDeadline(end) // HTTP/2 supports both
	weight := deadline.Weight(r) + intake.StreamBytes>>13              // with a small message, at 8 KiB for each request
	if err := s.requests.Take(account, weight); err != nil {
		return status.Error(codes.ResourceExhausted, errs.Text(err))
	}
	defer s.requests.Add(account, -weight)

	// A message follows a flag for compression and its length. Source: gRPC, PROTOCOL-HTTP2.md.
	var head [5]byte
	if _, err := io.ReadFull(r.Body, head[:]); err != nil || head[0] != 0 {
		return status.Error(codes.InvalidArgument, "expecting one message without compression")
	}
	size := int64(binary.BigEndian.Uint32(head[1:]))
	if size > replica.MaxCallBytes {
		return status.Errorf(codes.ResourceExhausted, "the call has %d bytes, and the limit is %d: store less at once",
			size, replica.MaxCallBytes)
	}
	if size > intake.StreamBytes {
		if err := s.memory.TakeFor(account, 0, stateCallCopies*size); err != nil {
			return status.Error(codes.ResourceExhausted, errs.Text(err))
		}
		defer s.memory.Add(account, -stateCallCopies*size)
	}
	message := make([]byte, size)
	if _, err := io.ReadFull(r.Body, message); err != nil {
		return status.Error(codes.InvalidArgument, "the message is incomplete")
	}
	const maxElements = 3 * replica.MaxChanges // each has a name and a value; the other calls have no lists
	if strings.HasSuffix(r.URL.Path, "/Commit") && codec.Elements(message, &replica.CommitRequest{}, maxElements) > maxElements {
		return status.Errorf(codes.ResourceExhausted, "a commit may change %d variables: split it", replica.MaxChanges)
	}

	// A call waits only once its body is read, because unread bodies would block the other calls of their connection.
	leave, err := s.turns.Enter(r.Context(), account)
	if err != nil {
		return status.FromContextError(err).Err()
	}
	defer leave()
	read := r.WithContext(context.WithValue(r.Context(), withinLimits{}, true))
	read.Body = io.NopCloser(io.MultiReader(bytes.NewReader(head[:]), bytes.NewReader(message)))
	s.next.ServeHTTP(w, read)
	return nil
}
