// Package sandbox reads the output of a task from its agent, while the agent rotates the files.
package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"mezzo/api/views"
	"mezzo/client"
	"mezzo/internal/liveness"
)

// chunkBytes is the maximum number of bytes that one request reads from a file.
const chunkBytes = 1 << 20

// Sandbox reads the files in a task's sandbox directory through the agent's HTTP API.
type Sandbox struct {
	HTTP  *http.Client
	Agent string // "host:port"
	Dir   string // path of the sandbox on the agent

	// AfterPoll, if not nil, gets the result of each attempt to read new output, and liveness.ErrSilent
	// while one is late. It may change Agent.
	AfterPoll func(context.Context, error)
	// Answered, if not nil, is called after each read that the agent has answered.
	Answered func()
}

// ErrDenied means that an agent lists a task, but does not let the caller read its sandbox.
var ErrDenied = errors.New("you may not read its output and files")

// Find asks the agent where a task's sandbox is.
//
// Errors: ErrDenied, among others.
func Find(ctx context.Context, hc *http.Client, a *views.Agent, framework, task string) (*Sandbox, error) {
	s := &Sandbox{HTTP: hc, Agent: a.Address}
	if s.Agent == "" {
		return nil, fmt.Errorf("agent %s: the master does not know its address", a.ID)
	}
	ctx, cancel := client.WithTimeout(ctx)
	defer cancel()
	body, _, err := s.get(ctx, "/state", url.Values{"task_id": {task}, "framework_id": {framework}}, 0, 0)
	if err != nil {
		return nil, fmt.Errorf("ask agent %s at %s: %w", a.Host, s.Agent, err)
	}
	var state agentReport
	if err := json.Unmarshal(body, &state); err != nil {
		return nil, fmt.Errorf("state of agent at %s: %w", s.Agent, err)
	}
	var denied bool
	if s.Dir, denied = state.directory(framework, task); denied {
		return nil, fmt.Errorf("task %s: %w", task, ErrDenied)
	}
	if s.Dir == "" {
		return nil, fmt.Errorf("agent %s has no files of task %s: they may have been removed", a.Host, task)
	}
	return s, nil
}

// agentReport is the part of an agent's /state that contains the paths of sandboxes.
type agentReport struct {
	Frameworks          []agentFramework `json:"frameworks"`
	CompletedFrameworks []agentFramework `json:"completed_frameworks"`
}

type agentFramework struct {
	ID                 string          `json:"id"`
	Executors          []agentExecutor `json:"executors"`
	CompletedExecutors []agentExecutor `json:"completed_executors"`
}

type agentExecutor struct {
	ID        string `json:"id"`
	Directory string `json:"directory"`
	Type      string `json:"type"` // if "DEFAULT", each task has its own sandbox in Directory/tasks

	// Denied has the IDs of the tasks whose sandboxes the caller may not read. If the caller may not read
	// the executor's own, Directory is empty.
	Denied []string `json:"denied_sandboxes"`

	// Tasks and Completed come from "tasks" and "completed_tasks"; see UnmarshalJSON.
	Tasks, Completed []struct {
		ID string `json:"id"`
	}
}

// UnmarshalJSON decodes e as usual, and additionally decodes "completed_tasks" into Completed.
func (e *agentExecutor) UnmarshalJSON(b []byte) error {
	type plain agentExecutor // has no methods, which avoids infinite recursion
	var more struct {
		Completed []struct {
			ID string `json:"id"`
		} `json:"completed_tasks"`
	}
	if err := errors.Join(json.Unmarshal(b, (*plain)(e)), json.Unmarshal(b, &more)); err != nil {
		return err
	}
	e.Completed = more.Completed
	return nil
}

// hasTask reports whether the executor runs or has run a task.
func (e *agentExecutor) hasTask(task string) bool {
	for _, t := range slices.Concat(e.Tasks, e.Completed) {
		if t.ID == task {
			return true
		}
	}
	return false
}

// directory returns the newest sandbox of a task, or "" if there is none. A task of the default
// executor has a subdirectory of the executor's sandbox. Any other task uses its executor's sandbox
// itself. The agent lists a command task as an executor with the task's ID. denied is true if the
// caller may not read the sandbox.
func (s agentReport) directory(framework, task string) (dir string, denied bool) {
	// Completed entries come first, so that a running executor overrides them.
	for _, f := range slices.Concat(s.CompletedFrameworks, s.Frameworks) {
		if f.ID != framework {
			continue
		}
		for _, e := range slices.Concat(f.CompletedExecutors, f.Executors) {
			switch {
			case e.Type == "DEFAULT" && e.hasTask(task):
				dir = e.Directory + "/tasks/" + task
			case e.ID == task || e.hasTask(task):
				dir = e.Directory
			default:
				continue
			}
			denied = e.Directory == "" || slices.Contains(e.Denied, task)
		}
	}
	return dir, denied
}

// fileHeader is the response header in which the agent sends a file's identity. That begins with the inode
// number in hex and a dash, and stays the same when log rotation renames the file.
const fileHeader = "Mezzo-File"

// read returns up to length bytes of the named file, starting at offset. At EOF it returns no data
// and no error. It also returns the file's identity (see fileHeader), or "" if the agent sends none.
func (s *Sandbox) read(ctx context.Context, name string, offset, length int64) (data []byte, identity string, err error) {
	ctx, cancel := client.WithTimeout(ctx)
	defer cancel()
	b, h, err := s.get(ctx, "/files/download", url.Values{"path": {s.Dir + "/" + name}}, offset, length)
	if s.Answered != nil && !client.IsTransient(err) {
		s.Answered()
	}
	if statusErr := (*client.Error)(nil); errors.As(err, &statusErr) && statusErr.Status == http.StatusRequestedRangeNotSatisfiable {
		return nil, statusErr.Header.Get(fileHeader), nil
	}
	if err != nil {
		return nil, "", fmt.Errorf("read %s of the task: %w", name, err)
	}
	return b, h.Get(fileHeader), nil
}

// secondTryAfter is how long a request may take before it is also sent on a new connection.
const secondTryAfter = 2 * liveness.Suspect

// get sends a GET request to the agent. It asks for the byte range given by offset and length, unless length is 0.
func (s *Sandbox) get(ctx context.Context, path string, query url.Values, offset, length int64) ([]byte, http.Header, error) {
	agent, req := client.Daemon{Addr: s.Agent, HTTP: s.HTTP}, client.Request{Path: path, Query: query}
	// A silent connection may be dead while the agent is not, so try a second one without giving up the first.
	type response struct {
		body   []byte
		header http.Header
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if length > 0 {
		req.Header = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)}}
	}
	responses := make(chan response, 2)
	send := func() {
		var r response
		r.body, r.header, r.err = agent.Read(ctx, req)
		responses <- r
	}
	go send()
	second := time.AfterFunc(secondTryAfter, func() {
		s.HTTP.CloseIdleConnections()
		send()
	})
	defer second.Stop()
	for wait := secondTryAfter + time.Second; s.Agent == agent.Addr; wait = time.Second {
		select {
		case r := <-responses:
			return r.body, r.header, r.err
		case <-time.After(wait):
		}
		if s.AfterPoll != nil {
			s.AfterPoll(ctx, liveness.ErrSilent)
		}
	}
	return s.get(ctx, path, query, offset, length) // at the agent's new address
}
