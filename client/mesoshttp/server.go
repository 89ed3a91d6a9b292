package mesoshttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"mezzo/api/codec"
)

// Server describes the master or agent that a client calls.
type Server struct {
	Name    string        // "master" or "agent", for error messages
	HTTP    *http.Client  // decides whether redirects are followed
	Codec   codec.Codec   // encoding of calls and events
	Timeout time.Duration // how long to wait for a response

	// Classes maps HTTP status codes to error classes of package errs. It lists only the codes whose
	// meaning is specific to masters or to agents, and takes precedence over defaultClasses.
	Classes map[int]error
}

// timeoutError returns the error for a server that didn't respond in time.
func (s *Server) timeoutError() error {
	return fmt.Errorf("%s did not respond in time: %w", s.Name, ErrDisconnected)
}

// Call posts an encoded call other than SUBSCRIBE. It returns when the server has
// accepted the call, which may be before the call takes effect. name is the type
// of the call.
//
// Errors: ErrDisconnected if there is no answer; *RefusedError.
func (s *Server) Call(ctx context.Context, name, endpoint string, header http.Header, body []byte) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.Timeout, s.timeoutError())
	defer cancel()
	resp, err := s.post(ctx, endpoint, header, body)
	if err != nil {
		return fmt.Errorf("call %s: %w", name, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return s.refusedError(name, resp)
	}
	// The body should be empty. Drain it so that the connection can be reused.
	_, _ = io.CopyN(io.Discard, resp.Body, maxMessageBytes)
	return nil
}

func (s *Server) post(ctx context.Context, endpoint string, header http.Header, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header.Clone()
	}
	req.Header.Set("Content-Type", s.Codec.ContentType())
	req.Header.Set("Accept", s.Codec.ContentType())
	resp, err := s.HTTP.Do(req)
	if wrapper := (*url.Error)(nil); errors.As(err, &wrapper) {
		err = wrapper.Err // the wrapper only adds the method and the URL
	}
	if err != nil {
		s.HTTP.CloseIdleConnections() // they may be as dead as this one
		return nil, causeOr(ctx, fmt.Errorf("%w: %w", err, ErrDisconnected))
	}
	return resp, nil
}

// causeOr returns the cause of ctx's cancellation, which is more informative than the resulting
// network error. If ctx is not done, it returns err.
func causeOr(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}
