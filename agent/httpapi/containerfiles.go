package httpapi

// This file lets clients browse the container of a running task. Like `mezzo cp`, it runs package tasktool there, as the task's user.
// So the agent resolves no path of a tenant itself, and the caller sees exactly what `mezzo exec` could see.

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"mezzo/agent/httpapi/session"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/internal/tasktool"
)

// maxPathBytes is PATH_MAX of Linux.
const maxPathBytes = 4096

// containerFiles serves web.ContainerFilesPath.
func (s *Server) containerFiles(w http.ResponseWriter, r *http.Request) error {
	return s.accounts.inTurn(w, r, func() error {
		return s.askContainer(w, r, tasktool.ListVerb, func(a *tasktool.Answer) error {
			list, err := a.Files()
			if err != nil {
				return err
			}
			return httpserve.JSON(w, r, list)
		})
	})
}

// containerFile serves web.ContainerFilePath.
func (s *Server) containerFile(w http.ResponseWriter, r *http.Request) error {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	return s.askContainer(w, r, tasktool.ReadVerb, func(a *tasktool.Answer) error {
		if a.File == nil || a.File.Size < 0 {
			return fmt.Errorf("the container has sent no file: %w", errs.Conflict)
		}
		// Force a download, so that a browser never renders what a task wrote.
		name := map[string]string{"filename": path.Base(r.URL.Query().Get("path"))}
		w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", name))
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Length", strconv.FormatInt(a.File.Size, 10))
		_, _ = io.CopyN(w, a, a.File.Size) // the client notices that a body is shorter than its stated length
		return nil
	})
}

// askContainer runs a verb of package tasktool on the requested path in r's task, and calls send with the answer. It needs the
// same permissions as `mezzo cp`.
func (s *Server) askContainer(w http.ResponseWriter, r *http.Request, verb string, send func(*tasktool.Answer) error) error {
	t, err := s.findTask(r)
	name := r.URL.Query().Get("path")
	switch {
	case err != nil:
		return err
	case t.container == nil:
		return fmt.Errorf("the task has ended, so only its output directory is left: %w", errs.Conflict)
	case len(name) > maxPathBytes || strings.Contains(name, "\x00"):
		return fmt.Errorf("%.100q is no valid path: %w", name, errs.Invalid)
	}
	id := &v1.ContainerID{Value: new("files-" + rand.Text()), Parent: t.container}
	call := toolCall(id, t.isJob && !isSet(r.URL.Query(), web.PartialParameter), verb, name)
	if !s.authorizeCalls(w, r, call, inputCall(id)) {
		return nil
	}
	sess, output, err := s.containers.startSession(r.Context(), call)
	if err != nil {
		return err
	}
	defer s.containers.closeSession(r.Context(), sess)
	answer, err := tasktool.ReadAnswer(&stdoutReader{ctx: r.Context(), chunks: output.Next()})
	if err != nil {
		return err
	}
	return send(answer)
}

// toolCall returns the call that starts package tasktool as the session id. wholeOutput is tasktool.WholeOutput.
func toolCall(id *v1.ContainerID, wholeOutput bool, args ...string) *agent.Call {
	env := &v1.Environment{}
	for _, variable := range tasktool.Environment {
		name, value, _ := strings.Cut(variable, "=")
		env.Variables = append(env.Variables, &v1.Environment_Variable{Name: &name, Value: &value})
	}
	if wholeOutput {
		env.Variables = append(env.Variables, &v1.Environment_Variable{Name: new(tasktool.WholeOutput), Value: new("1")})
	}
	args = append([]string{tasktool.Path}, args...)
	command := &v1.CommandInfo{Shell: new(false), Value: new(tasktool.Path), Arguments: args, Environment: env}
	return &agent.Call{
		Type:                         agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(),
		LaunchNestedContainerSession: &agent.Call_LaunchNestedContainerSession{ContainerId: id, Command: command},
	}
}

// stdoutReader reads the stdout of a session. It fails once ctx has ended, as it does with the caller's login, or if the process
// stays silent, as a frozen one does.
type stdoutReader struct {
	ctx    context.Context
	chunks <-chan session.Chunk
	rest   []byte // of the latest chunk
}

func (r *stdoutReader) Read(p []byte) (int, error) {
	silence := time.NewTimer(liveness.StallTimeout)
	defer silence.Stop()
	for len(r.rest) == 0 {
		select {
		case chunk, open := <-r.chunks:
			if !open {
				return 0, io.EOF
			} else if chunk.Stream == session.Stdout {
				r.rest = chunk.Data
			}
		case <-silence.C:
			return 0, liveness.ErrSilent
		case <-r.ctx.Done():
			return 0, r.ctx.Err()
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
