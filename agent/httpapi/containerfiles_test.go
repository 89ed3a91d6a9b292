package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/httpapi/session"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/web"
	"mezzo/containerizer"
	"mezzo/internal/tasktool"
)

// serverWithProgram returns a test server whose sessions run a function in place of a program.
func serverWithProgram(t *testing.T, program func(args []string, stdin io.Reader, stdout, stderr io.Writer) int) *Server {
	s := newTestServer(t)
	s.containers.sessions = session.New(
		func(_ context.Context, _ ids.ContainerID, spec containerizer.ExecSpec, to containerizer.Streams) (containerizer.Process, error) {
			l := &loader{ended: make(chan struct{})}
			go func() {
				defer close(l.ended)
				program(spec.Args[len(spec.Args)-2:], to.Stdin, to.Stdout, to.Stderr)
			}()
			return l, nil
		})
	return s
}

func inContainer(endpoint, task, path string) string {
	return endpoint + "?" + url.Values{"framework": {"f1"}, "task": {task}, "path": {path}}.Encode()
}

// TestContainerFiles browses a directory with the real program, which runs in the test's process.
func TestContainerFiles(t *testing.T) {
	s, dir := serverWithProgram(t, tasktool.Main), must(filepath.EvalSymlinks(t.TempDir()))
	t.Chdir(dir)
	large := strings.Repeat("0123456789", 100_000)
	for _, err := range []error{
		os.Mkdir("data", 0o700), os.WriteFile("data/large", []byte(large), 0o600), syscall.Mkfifo("pipe", 0o600),
		os.Symlink(dir+"/data", "current"), os.Symlink("data/large", "latest"), os.Symlink("none", "broken"), os.Symlink("loop", "loop"),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{
		"":        "DIR broken:link> current:link>directory data:directory> latest:link>file loop:link> pipe:other>",
		"current": "DIR/data large:file>",
		"latest":  "DIR/data/large is a file of 1000000 bytes",
	} {
		var list web.Files
		w := do(s, http.MethodGet, inContainer(web.ContainerFilesPath, "run", path), nil, nil)
		if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil {
			t.Fatal(err, w.Body)
		}
		got := strings.Replace(list.Path, dir, "DIR", 1)
		for _, f := range list.Files {
			got += fmt.Sprintf(" %s:%s>%s", f.Name, f.Type, f.LeadsTo)
		}
		if f := list.File; f != nil {
			got += fmt.Sprintf(" is a %s of %d bytes", f.Type, f.Size)
		}
		if got != want {
			t.Errorf("list %q: got %q, want %q", path, got, want)
		}
	}
	for path, want := range map[string]string{"latest": large, "/proc/version": string(must(os.ReadFile("/proc/version")))} {
		w := do(s, http.MethodGet, inContainer(web.ContainerFilePath, "run", path), nil, nil)
		if w.Body.String() != want || w.Header().Get("Content-Length") != fmt.Sprint(len(want)) {
			t.Errorf("read %q: got %d bytes, %v; want %d", path, w.Body.Len(), w.Header(), len(want))
		}
	}
	for path, want := range map[string]int{"broken": 404, "latest/x": 404, "loop": 400, "pipe": 400, "data": 400, "a\x00": 400} {
		if w := do(s, http.MethodGet, inContainer(web.ContainerFilePath, "run", path), nil, nil); w.Code != want {
			t.Errorf("read %q: got %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
	if w := do(s, http.MethodGet, inContainer(web.ContainerFilesPath, "done", ""), nil, nil); w.Code != http.StatusConflict {
		t.Errorf("a task that has ended: got %d %s", w.Code, w.Body)
	}
}

// TestContainerFilesOfBrokenProgram checks that output which is cut off or endless never passes for a whole directory.
func TestContainerFilesOfBrokenProgram(t *testing.T) {
	for output, want := range map[string]string{
		"":                         "has stopped",
		strings.Repeat("x", 1<<20): "has stopped",
		"{\"entries\": 2}\n{}\n":   "has stopped",
		"{\"entries\": 9000}\n" + strings.Repeat("{}\n", 9000): `"more":true`,
	} {
		s := serverWithProgram(t, func(_ []string, _ io.Reader, stdout, _ io.Writer) int {
			_, _ = io.WriteString(stdout, output)
			return 0
		})
		if w := do(s, http.MethodGet, inContainer(web.ContainerFilesPath, "run", ""), nil, nil); !strings.Contains(w.Body.String(), want) {
			t.Errorf("%.20q: got %d %.200s, want %s", output, w.Code, w.Body, want)
		}
	}
}

// TestContainerFilesAccess checks that the right to read a sandbox is not enough: a caller needs those of `mezzo cp`.
func TestContainerFilesAccess(t *testing.T) {
	s, credentials := serverWithProgram(t, tasktool.Main), filepath.Join(t.TempDir(), "credentials")
	err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "admin", "secret": "secret", "access": "admin"},
		{"principal": "reader", "secret": "secret", "access": "admin"}, {"principal": "mute", "secret": "secret", "access": "admin"}]}`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	var trail strings.Builder
	s.Guard = must(guard.New(guard.Config{
		Login: guard.Logins{Read: true, Write: true}, Credentials: credentials, Level: access.Framework,
		Rules: `{"attach_containers_input": [{"principals": {"values": ["mute"]}, "users": {"type": "NONE"}}],
			"launch_nested_container_sessions_under_parent_with_user": [{"principals": {"values": ["reader"]}, "users": {"type": "NONE"}}]}`,
	}, guard.Deps{Log: slog.New(slog.DiscardHandler), Audit: slog.New(slog.NewTextHandler(&trail, nil))}))
	for _, endpoint := range []string{web.ContainerFilesPath, web.ContainerFilePath} {
		for login, want := range map[string]int{"nobody": 401, "reader": 403, "mute": 403, "admin": 200} {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.SetBasicAuth(login, "secret")
			if w := do(s, r.Method, inContainer(endpoint, "run", credentials), r.Header, nil); w.Code != want {
				t.Errorf("%s as %s: got %d %s, want %d", endpoint, login, w.Code, w.Body, want)
			}
		}
	}
	for _, verb := range []string{"list-files", "cp"} {
		if !regexp.MustCompile(`admin.*\b` + verb + `\b.*` + regexp.QuoteMeta(credentials)).MatchString(trail.String()) {
			t.Errorf("the audit trail lacks %s:\n%s", verb, trail.String())
		}
	}
}
