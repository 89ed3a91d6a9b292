package httpapi

import (
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/workdir"
	v1 "mezzo/api/mesos/v1"
)

// TestFileAccess checks which files a caller can read if ACLs deny access to the agent's log, or to
// the sandboxes of one user. A denied file yields 404. A task group's sandbox contains those of its
// tasks, so denying a task also denies its group, but not the other way round.
func TestFileAccess(t *testing.T) {
	s := newTestServer(t)
	s.WorkDir = t.TempDir()
	s.LogFile = filepath.Join(s.WorkDir, "file")
	snap, err := s.Snapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	// Give the framework a custom executor without tasks, and a task group with one task. The task
	// runs as bob; the executor and the group have the framework's user, root. Nothing runs as eve.
	custom := workdir.Run{Agent: "a1", Framework: "f1", Executor: "x", Container: "cx"}
	group := workdir.Run{Agent: "a1", Framework: "f1", Executor: "g", Container: "cg"}
	member := group
	member.Task = "t"
	f := &snap.Frameworks[0]
	f.Executors = []core.Executor{{Run: custom, Container: "cx", User: "root"}, {Run: group, Container: "cg", Group: true, User: "root"}}
	f.Tasks = []core.Task{{Info: &v1.TaskInfo{}, User: "bob", Run: member, Container: "ct", Parent: "cg"}}
	fileIn := func(r workdir.Run) string { return filepath.Join(r.Path(s.WorkDir), "file") }
	for _, path := range []string{s.LogFile, fileIn(custom), fileIn(group), fileIn(member)} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	const denyLog = `{"access_mesos_logs": [{"principals": {"type": "ANY"}, "logs": {"type": "NONE"}}]}`
	denyUser := func(user string) string {
		return `{"access_sandboxes": [{"principals": {"type": "NONE"}, "users": {"values": ["` + user + `"]}}]}`
	}
	quiet := slog.New(slog.DiscardHandler)
	for _, row := range []struct {
		name, rules, path string
		status            int
	}{
		{"the log", denyUser("eve"), logPath, 200},
		{"the log, if nothing else is denied", denyLog, logPath, 404},
		{"an executor", denyUser("eve"), fileIn(custom), 200},
		{"an executor of a denied user", denyUser("root"), fileIn(custom), 404},
		{"a group", denyUser("eve"), fileIn(group), 200},
		{"a group's latest run", denyUser("eve"), "/frameworks/f1/executors/g/runs/latest/file", 200},
		{"a group of a denied user", denyUser("root"), fileIn(group), 404},
		{"a permitted task in a denied group", denyUser("root"), fileIn(member), 200},
		{"a group with a denied task", denyUser("bob"), fileIn(group), 404},
		{"a denied task in a group", denyUser("bob"), fileIn(member), 404},
	} {
		if s.Guard, err = guard.New(guard.Config{Rules: row.rules}, guard.Deps{Log: quiet, Audit: quiet}); err != nil {
			t.Fatal(err)
		}
		if w := do(s, http.MethodGet, "/files/download?path="+row.path, http.Header{}, nil); w.Code != row.status {
			t.Errorf("%s: got %d %s, want %d", row.name, w.Code, w.Body, row.status)
		}
	}
}
