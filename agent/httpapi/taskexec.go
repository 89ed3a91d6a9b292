package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"mezzo/agent/httpapi/session"
	"mezzo/agent/launch"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
)

// minKeyBytes is the length below which the key of a stream can't be secret.
const minKeyBytes = 16

// taskExec serves web.ExecPath. A POST starts a command in a task's container, and a GET connects to the stream of that command.
// The GET needs no permission of its own, because only the account that has started the command, with its key, finds the stream.
func (s *Server) taskExec(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get(web.StreamKeyHeader)
	switch {
	case len(key) < minKeyBytes:
		s.fail(w, r, fmt.Errorf("expecting a random key of at least %d characters in %s: %w", minKeyBytes, web.StreamKeyHeader, errs.Invalid))
	case r.Method == http.MethodPost:
		s.withCall(w, r, func(call *agent.Call) {
			if err := s.startExec(w, r, call, key); err != nil {
				s.fail(w, r, err)
			}
		})
	default:
		if command, err := s.containers.sessions.Dial(accountIn(r.Context()), key); err != nil {
			s.fail(w, r, err)
		} else {
			s.relayStream(w, r, command)
		}
	}
}

// startExec authorizes a call as the operator API does, and starts its session with a stream. The command outlives the request, but not
// its client, nor its caller's login.
func (s *Server) startExec(w http.ResponseWriter, r *http.Request, call *agent.Call, key string) error {
	c, input := call.GetLaunchNestedContainerSession(), r.URL.Query().Get("input") == "true"
	if call.GetType() != agent.Call_LAUNCH_NESTED_CONTAINER_SESSION || launch.Detaches(c.GetCommand()) {
		return fmt.Errorf("expecting a LAUNCH_NESTED_CONTAINER_SESSION that is not detached: %w", errs.Invalid)
	}
	var further []*agent.Call
	if input {
		further = append(further, inputCall(c.GetContainerId()))
	}
	if !s.authorizeCalls(w, r, call, further...) {
		return nil
	}
	var sess *session.Session
	serve, err := s.containers.sessions.LaunchStream(accountIn(r.Context()), key, input, func() (_ *session.Session, err error) {
		sess, _, err = s.containers.startSession(r.Context(), call)
		return sess, err
	})
	if err != nil {
		return err
	}
	ctx, done := s.Guard.Track(context.WithoutCancel(r.Context()))
	go func() {
		defer done()
		serve(ctx)
		s.containers.closeSession(ctx, sess)
	}()
	return nil
}
