package httpapi

import (
	"context"
	"net"
	"net/http"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/access/socket"
	"mezzo/api/mesos/v1/executor"
	"mezzo/internal/pause"
	"mezzo/internal/setns"
)

// Some executors, such as those built on pymesos, don't send their token. The agent reads it from the
// environment of the calling process, which grants nothing extra: the process could have sent it. To find
// that process, the agent searches only the container of the executor that the call names. So the guard has
// to let such a call pass until it is decoded.

// tokenVariable is the environment variable in which a container gets its token.
const tokenVariable = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN"

// maxLaunchWait limits the pauses of executorPID, which add up to about that much.
const maxLaunchWait = 10 * time.Second

// tokenlessPeer returns the socket of a caller that has sent no login, if it is on this machine.
func (s *Server) tokenlessPeer(r *http.Request) (socket.Peer, bool) {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if !s.FindTokens || !ok || r.Method != http.MethodPost || r.Header.Get("Authorization") != "" {
		return socket.Peer{}, false
	}
	inside, isInside := local.(InsideAddr)
	if !isInside {
		return socket.PeerOf(r.RemoteAddr, local.String())
	}
	var peer socket.Peer
	err := setns.Network(inside.Namespace, func() error {
		peer, ok = socket.PeerOf(r.RemoteAddr, local.String())
		return nil
	})
	return peer, ok && err == nil
}

// InsideAddr is the agent's end of a connection within the network namespace of an executor.
type InsideAddr struct {
	net.Addr
	Namespace string // the path at which that namespace is pinned
}

// Unwrap returns the underlying address, by which package deadline finds the connection.
func (a InsideAddr) Unwrap() net.Addr { return a.Addr }

// beforeDecoding returns what the guard checks of a request before its handler runs. It adds the user of a local executor without a
// token to the request.
func (s *Server) beforeDecoding(r *http.Request, rule access.Path) (*http.Request, access.Path) {
	if rule.Area == access.Executors {
		if peer, ok := s.tokenlessPeer(r); ok {
			return r.WithContext(context.WithValue(r.Context(), peerKey{}, peer.UID())), access.Path{Area: access.Public} // see logInExecutor
		}
	}
	return r, rule
}

// logInExecutor returns r with the caller whose token is in the environment of the calling process, if r has
// no caller yet. If a login is required and there is none, it writes the error response and returns nil.
func (s *Server) logInExecutor(w http.ResponseWriter, r *http.Request, call *executor.Call) *http.Request {
	if guard.Caller(r.Context()) != (access.Caller{}) {
		return r
	}
	if peer, ok := s.tokenlessPeer(r); ok {
		if token := peer.Env(s.executorPID(r.Context(), call), tokenVariable); token != "" {
			r = r.Clone(r.Context())
			r.Header.Set("Authorization", "Bearer "+token)
		}
	}
	return s.Guard.Enter(w, r, access.Path{Area: access.Executors})
}

// executorPID returns the first process of the executor that a call names, or 0 if it has none. It waits
// a while for a launch, because an executor can call before the agent has learned that it runs.
func (s *Server) executorPID(ctx context.Context, call *executor.Call) int {
	for wait := 20 * time.Millisecond; ; wait *= 2 {
		pid, err := s.Executors.Process(ctx, call)
		if err != nil || pid != 0 || wait > maxLaunchWait || pause.For(ctx, wait) != nil {
			return int(pid)
		}
	}
}
