// Package client calls the API for services, whose JSON package api/services defines.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/services"
	"mezzo/internal/liveness"
)

// Client calls the masters of one cluster. It is safe for concurrent use.
//
// Errors of all methods: *Error if a master refuses; others if none answers.
type Client struct {
	HTTP *http.Client // adds TLS and the login; see api/client.NewHTTP
	// Leader calls send with the address of a master, "host:port", and returns its result. It may try again
	// after a failure if repeatable is true. See At.
	Leader func(ctx context.Context, repeatable bool, send func(ctx context.Context, addr string) error) error
}

// At returns a Client.Leader that sends each request once, to the master at addr, which redirects it to the leader.
func At(addr string) func(context.Context, bool, func(context.Context, string) error) error {
	return func(ctx context.Context, _ bool, send func(context.Context, string) error) error {
		ctx, cancel := context.WithTimeoutCause(ctx, liveness.CallTimeout, liveness.ErrSilent)
		defer cancel()
		return send(ctx, addr)
	}
}

// Error is a master's answer with a status other than 200. It wraps the class of package errs for that status.
type Error struct {
	Status int // HTTP status code
	// Unperformed is true if a master without a leader asked to try again. Any request may then be repeated.
	Unperformed      bool
	services.Refusal // has at least one problem
}

var classes = map[int]error{
	http.StatusUnauthorized: errs.Forbidden, http.StatusForbidden: errs.Forbidden, http.StatusNotFound: errs.NotFound,
	http.StatusConflict: errs.Conflict, http.StatusRequestEntityTooLarge: errs.Exhausted, http.StatusTooManyRequests: errs.Unavailable,
	http.StatusServiceUnavailable: errs.Unavailable,
}

// Unwrap returns the class of the error.
func (e *Error) Unwrap() error {
	if class := classes[e.Status]; class != nil {
		return class
	}
	return errs.Invalid
}

// Plan returns what Submit would change.
func (c *Client) Plan(ctx context.Context, s *services.Submission) (*services.Plan, error) {
	return call[services.Plan](ctx, c, true, services.PlanPath, s)
}

// Submit makes s the desired state of its project. It returns when that is saved, before the tasks have changed.
func (c *Client) Submit(ctx context.Context, s *services.Submission) (*services.Plan, error) {
	return call[services.Plan](ctx, c, s.IfRevision == nil, services.SubmitPath, s)
}

// Do sends a command. It returns when the command is saved, before the tasks have changed.
func (c *Client) Do(ctx context.Context, command services.Command) (*services.Plan, error) {
	repeatable := command.Verb == services.Scale || command.Verb == services.Retry || command.Verb == services.Rebalance
	return call[services.Plan](ctx, c, repeatable, services.CommandPath, command)
}

// Status returns the state of the selected services. It is empty if there are none.
func (c *Client) Status(ctx context.Context, s services.Scope) (*services.Status, error) {
	return call[services.Status](ctx, c, true, services.Path+"?"+query(s).Encode(), nil)
}

// Versions returns the kept versions of one service.
func (c *Client) Versions(ctx context.Context, s services.Scope) (*services.Versions, error) {
	return call[services.Versions](ctx, c, true, services.VersionsPath+"?"+query(s).Encode(), nil)
}

// Runs returns the kept runs of the selected jobs.
func (c *Client) Runs(ctx context.Context, s services.Scope) (*services.Runs, error) {
	return call[services.Runs](ctx, c, true, services.RunsPath+"?"+query(s).Encode(), nil)
}

// Volumes returns the volumes of the selected projects.
func (c *Client) Volumes(ctx context.Context, s services.Scope) (*services.Volumes, error) {
	return call[services.Volumes](ctx, c, true, services.VolumesPath+"?"+query(s).Encode(), nil)
}

func query(s services.Scope) url.Values {
	q := url.Values{}
	for name, value := range map[string]string{"principal": s.Principal, "role": s.Role, "project": s.Project, "service": s.Service} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return q
}

// Limits of answers.
const (
	maxAnswerBytes  = 256 << 20
	maxRefusalBytes = 1 << 20
)

// call posts request, or sends a GET if it is nil, and decodes the answer.
func call[T any](ctx context.Context, c *Client, repeatable bool, path string, request any) (*T, error) {
	method, body := http.MethodGet, []byte(nil)
	if request != nil {
		text, err := json.Marshal(request)
		if err != nil {
			return nil, err
		}
		method, body = http.MethodPost, text
	}
	var answer *T
	err := c.Leader(ctx, repeatable, func(ctx context.Context, addr string) error {
		resp, err := c.send(ctx, method, "http://"+addr+path, body)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		answer = new(T)
		if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswerBytes)).Decode(answer); err != nil {
			return fmt.Errorf("read the answer of %s: %w", addr, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// send returns the answer to one request if its status is 200. The caller must close its body.
func (c *Client) send(ctx context.Context, method, address string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.HTTP.Do(r)
	if err != nil {
		c.HTTP.CloseIdleConnections() // they may be as dead as this one
		if cause := context.Cause(ctx); cause != nil {
			return nil, cause
		}
		if wrapper, ok := errors.AsType[*url.Error](err); ok {
			err = wrapper.Err // the wrapper only adds the method and the URL
		}
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusalBytes)) // even a part explains the status
	e := &Error{Status: resp.StatusCode, Unperformed: resp.Header.Get("Retry-After") != ""}
	if json.Unmarshal(text, &e.Refusal) != nil || len(e.Problems) == 0 {
		message := fmt.Sprintf("%s: %.2000s", resp.Status, strings.TrimSpace(string(text)))
		if resp.StatusCode == http.StatusNotFound {
			message = "this cluster runs no services: upgrade its masters"
		}
		e.Problems = []services.Problem{{Message: message}}
	}
	return nil, e
}
