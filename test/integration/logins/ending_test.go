package logins

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/internal/testenv"
)

const subscribeCall = `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"nobody","name":"test"}}}`

// stream is a request that lasts until the server ends it, or the test does.
type stream struct {
	header http.Header
	output testenv.Output
	ended  atomic.Bool
}

// stream sends a call whose response is a stream. It sends a GET if call is empty.
func (a auth) stream(t *testing.T, url, call string) *stream {
	t.Helper()
	var body io.Reader
	if call != "" {
		body = strings.NewReader(call)
	}
	resp, err := a.open(t.Context(), http.DefaultClient, url, body)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		t.Fatalf("%s: %s %s", call, resp.Status, text)
	}
	s := &stream{header: resp.Header}
	go func() {
		defer resp.Body.Close()
		_, _ = io.Copy(&s.output, resp.Body)
		s.ended.Store(true)
	}()
	return s
}

// await waits until the stream has carried a match of the regular expression, and returns it.
func (s *stream) await(t *testing.T, pattern string) (match string) {
	t.Helper()
	testenv.Until(t, "the stream has "+pattern, func() bool {
		match = regexp.MustCompile(pattern).FindString(s.output.String())
		return match != ""
	})
	return match
}

// attachInput writes a line to the stdin of a session, and keeps the request open.
func (a auth) attachInput(t *testing.T, url, containerID, line string) *stream {
	in, out := io.Pipe()
	t.Cleanup(func() { _ = out.Close() })
	s := &stream{}
	go func() {
		resp, err := a.open(t.Context(), http.DefaultClient, url, in,
			"Content-Type", "application/recordio", "Message-Content-Type", "application/json")
		if err == nil {
			_ = resp.Body.Close()
		}
		s.ended.Store(true)
	}()
	for _, record := range []string{
		`"CONTAINER_ID","container_id":` + containerID,
		fmt.Sprintf(`"PROCESS_IO","process_io":{"type":"DATA","data":{"type":"STDIN","data":%q}}`, encode(line)),
	} {
		record = `{"type":"ATTACH_CONTAINER_INPUT","attach_container_input":{"type":` + record + `}}`
		fmt.Fprintf(out, "%d\n%s", len(record), record)
	}
	return s
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// TestLogins has the tests that can share a cluster.
func TestLogins(t *testing.T) {
	testenv.Story(t)
	credentials := writeFile(t, filepath.Join(t.TempDir(), "credentials"),
		`{"credentials": [{"principal": "file", "secret": "s", "access": "admin"}]}`)
	c := start(t, "--credentials="+credentials)
	t.Run("ending", func(t *testing.T) { testEnding(t, c, credentials) })
	t.Run("ending exec", func(t *testing.T) { testEndingExec(t, c) })
	t.Run("Mesos CLI", func(t *testing.T) { testMesosCLI(t, c) })
	t.Run("entering", func(t *testing.T) { testEntering(t, c) })
	t.Run("signals", func(t *testing.T) { testSignals(t, c) })
	t.Run("sessions", func(t *testing.T) { testSessions(t, c) })
	t.Run("relay", func(t *testing.T) { testRelay(t, c) })
	t.Run("views", func(t *testing.T) { testViews(t, c) })
	t.Run("public impostor", func(t *testing.T) { testPublicImpostor(t, c) })
	t.Run("commands", func(t *testing.T) { testCommands(t, c) })
	t.Run("surprising rules", func(t *testing.T) { testSurprisingRules(t, c) })
}

// testEnding checks each way in which a login ends. Its tokens must then fail at master and agent, even
// after the login is back, and its streams must end. Those of another login must go on.
func testEnding(t *testing.T, c cluster, credentials string) {
	admin, container := c.user(t), c.runningContainer(t, "task")
	other := basic("other", admin.Must(t, "user", "add", "other", "--access=admin"))
	command := func(args ...string) func() {
		return func() { admin.Typing("s\n").Must(t, append([]string{"user"}, args...)...) }
	}
	for name, row := range map[string]struct{ end, undo func() }{
		"rm":     {command("rm", "rm"), command("add", "rm", "--reuse", "--access=admin", "--secret-stdin")},
		"passwd": {command("passwd", "passwd"), command("passwd", "passwd", "--secret-stdin")},
		"set":    {command("set", "set", "--access=viewer"), command("set", "set", "--access=admin")},
		"lock":   {command("lock", "lock"), command("unlock", "lock")},
		"file": {
			func() { writeFile(t, credentials, `{"credentials": []}`) },
			func() {
				writeFile(t, credentials, `{"credentials": [{"principal": "file", "secret": "s", "access": "admin"}]}`)
			},
		},
	} {
		if name != "file" {
			command("add", name, "--access=admin", "--secret-stdin")()
		}
		t.Run(name, func(t *testing.T) {
			password := basic(name, "s")
			token := auth("Bearer " + field(t, password.must(t, c.master+"/login", "{}"), "token"))
			agentToken := auth("Bearer " + field(t, token.must(t, c.master+"/login/agent?host=127.0.0.1", ""), "token"))
			sessionID := func(id string) string { return fmt.Sprintf(`{"value":%q,"parent":{"value":%q}}`, name+id, container) }
			session := func(id string) string {
				return `{"type":"LAUNCH_NESTED_CONTAINER_SESSION","launch_nested_container_session":{"container_id":` + sessionID(id) +
					`,"command":{"value":"cat"}}}`
			}
			logs := fmt.Sprintf(`{"type":"ATTACH_CONTAINER_OUTPUT","attach_container_output":{"container_id":{"value":%q}}}`, container)
			othersSession := other.stream(t, c.agent+"/api/v1", session("-other"))
			othersEvents := other.stream(t, c.master+"/api/v1", `{"type":"SUBSCRIBE"}`)
			streams := map[string]*stream{
				"scheduler": password.stream(t, c.master+"/api/v1/scheduler", subscribeCall),
				"events":    token.stream(t, c.master+"/api/v1", `{"type":"SUBSCRIBE"}`),
				"logs":      agentToken.stream(t, c.agent+"/api/v1", logs),
				"exec":      password.stream(t, c.agent+"/api/v1", session("-own")),
				"input":     token.attachInput(t, c.agent+"/api/v1", sessionID("-other"), "before\n"),
			}
			othersSession.await(t, encode("before\n"))
			for kind, s := range streams {
				if s.ended.Load() {
					t.Fatalf("the %s stream has ended early", kind)
				}
			}
			checkTokens := func() {
				t.Helper()
				for i, row := range []struct {
					auth
					server string
				}{{token, c.master}, {token, c.agent}, {agentToken, c.agent}} {
					if status, text := row.send(t, row.server+"/state", ""); status != http.StatusUnauthorized {
						t.Errorf("token %d: %d %.100s", i, status, text)
					}
				}
			}
			passwordWorks := func(server string) bool {
				status, _ := password.send(t, server+"/files/browse?path=/", "") // not for viewers on masters
				return status != http.StatusUnauthorized && status != http.StatusForbidden
			}

			row.end()
			for kind, s := range streams {
				testenv.Until(t, "the "+kind+" stream has ended", s.ended.Load)
			}
			checkTokens()
			if passwordWorks(c.master) || name != "set" && passwordWorks(c.agent) {
				t.Error("the password still works")
			}
			if othersSession.ended.Load() || othersEvents.ended.Load() {
				t.Error("a stream of another login has ended")
			}

			row.undo()
			testenv.Until(t, "the password works again", func() bool { return passwordWorks(c.master) && passwordWorks(c.agent) })
			checkTokens()
		})
	}
}

// testEndingExec checks that locking an account kills the command of its `mezzo exec`, and fails the client.
func testEndingExec(t *testing.T, c cluster) {
	admin := c.user(t)
	c.runningContainer(t, "loader")
	user := c.login(t, "dba", admin.Must(t, "user", "add", "dba", "--access=admin"))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if out, err := user.Output(t, "exec", "loader", "sleep", "8765"); err == nil {
			t.Errorf("the command has succeeded: %s", out)
		}
	}()
	runs := func() bool { return strings.Contains(admin.Must(t, "exec", "loader", "ps"), "8765") }
	testenv.Until(t, "the command runs", runs)
	admin.Must(t, "user", "lock", "dba")
	testenv.Until(t, "the command is gone", func() bool { return !runs() })
	<-ended
}
