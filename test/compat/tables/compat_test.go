package tables

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/api/limits/bounds"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/executor"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

var update = flag.Bool("update", false, "regenerate the tables of docs/reference/compat.md")

// enumNames returns the names of all values of e's enum type, except the zero value (UNKNOWN).
func enumNames(e protoreflect.Enum) (names []string) {
	values := e.Descriptor().Values()
	for i := range values.Len() {
		if v := values.Get(i); v.Number() != 0 {
			names = append(names, string(v.Name()))
		}
	}
	return names
}

// TestTable checks that notes.txt agrees with mezzo's behavior and that the tables of docs/reference/compat.md
// are up to date. With -update it rewrites the tables.
//
// The names come from the protobuf descriptors and from the binary's /help and --help. Calls and
// paths are tried on a running master and agent. Fields, events and operations are searched for in
// the source code.
//
// A note is a line of notes.txt. It says how far mezzo supports a name: "done", "differs",
// "not yet" or "never". A name without a note counts as "done".
func TestTable(t *testing.T) {
	notes, err := readNotes(notesText)
	if err != nil {
		t.Fatal(err)
	}
	c := native.Start(t)
	source := readSource(t)
	// Each entry has its key in notes.txt, a title, an introduction, and the names that mezzo
	// defines.
	sections := []section{
		{"scheduler-call", "Scheduler API: calls of POST /api/v1/scheduler", "", enumNames(scheduler.Call_UNKNOWN)},
		{"scheduler-event", "Scheduler API: events", "", enumNames(scheduler.Event_UNKNOWN)},
		{"operation", "Operations of ACCEPT", "", enumNames(v1.Offer_Operation_UNKNOWN)},
		{"executor-call", "Executor API: calls of POST /api/v1/executor", "", enumNames(executor.Call_UNKNOWN)},
		{"executor-event", "Executor API: events", "", enumNames(executor.Event_UNKNOWN)},
		{"master-call", "Operator API of masters: calls of POST /api/v1", "", enumNames(master.Call_UNKNOWN)},
		{"master-event", "Operator API of masters: events of SUBSCRIBE", "", enumNames(master.Event_UNKNOWN)},
		{"agent-call", "Operator API of agents: calls of POST /api/v1", "", enumNames(agent.Call_UNKNOWN)},
		{"master-path", "Paths of masters", "`jsonp=` needs `--allow_jsonp`.", listPaths(t, c.Master)},
		{"agent-path", "Paths of agents", "", listPaths(t, c.Agents[0])},
		{"master-flag", "Flags of masters", "`--help` lists the flags that exist, and a daemon refuses any other flag.", listFlags(t, "master")},
		{"agent-flag", "Flags of agents", "", listFlags(t, "agent")},
		{"field", "Fields", "", nil},
	}
	for _, s := range sections {
		// Compare the notes with the running daemons.
		checkEndpoints(t, c, s, notes)
		if strings.HasSuffix(s.key, "-flag") {
			checkFlags(t, s, notes)
		}
		if s.key != "field" {
			for _, name := range s.names {
				// A name that mezzo defines must not be marked "not yet", unless it is a flag.
				if n := find(notes, s.key, name); n != nil && n.state == "not yet" && !strings.HasSuffix(s.key, "flag") {
					t.Errorf("%s %s exists, but notes.txt marks it as not yet implemented", s.key, name)
				}
			}
		}
	}

	// Compare the notes with the source code.
	checkInSource(t, source, notes, "scheduler-event", `scheduler\.Event_`, enumNames(scheduler.Event_UNKNOWN))
	checkInSource(t, source, notes, "master-event", `master\.Event_`, enumNames(master.Event_UNKNOWN))
	// The agent also imports the executor API under the name wire.
	checkInSource(t, source, notes, "executor-event", `(wire|executor)\.Event_`, enumNames(executor.Event_UNKNOWN))
	checkInSource(t, source, notes, "operation", "Offer_Operation_", enumNames(v1.Offer_Operation_UNKNOWN))
	checkFields(t, source, notes)

	// Render the tables, and compare them with the page or rewrite it.
	var generated strings.Builder
	generated.WriteString(renderLimits(bounds.All()))
	for _, s := range sections {
		generated.WriteString(render(s, notes))
	}
	testenv.Generated(t, "../../../docs/reference/compat.md", "./test/compat/tables", "\n"+generated.String(), *update && !t.Failed())
}

// listPaths returns the HTTP paths that the daemon at addr lists in /help.
func listPaths(t *testing.T, addr string) (list []string) {
	t.Helper()
	_, text := request(t, http.MethodGet, "http://"+addr+"/help", "")
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "/") {
			list = append(list, strings.TrimSpace(line))
		}
	}
	if len(list) < 10 {
		t.Fatalf("/help of %s lists too few paths: %v", addr, list)
	}
	return list
}

// listFlags returns the sorted flag names of `mezzo DAEMON --help`, except help and version.
func listFlags(t *testing.T, daemon string) (list []string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), native.Binary(t), daemon, "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^  --(?:\[no-\])?([a-z_0-9]+)`).FindAllStringSubmatch(string(out), -1) {
		if m[1] != "help" && m[1] != "version" {
			list = append(list, m[1])
		}
	}
	slices.Sort(list)
	return list
}

// checkFlags checks that a flag with a note is in the daemon's help, unless the note says "never" or "not yet".
func checkFlags(t *testing.T, s section, notes []note) {
	t.Helper()
	for _, n := range notes {
		for _, name := range n.names {
			if listed := slices.Contains(s.names, name); n.section == s.key && listed == (n.state == "never" || n.state == "not yet") {
				t.Errorf("%s %s: in --help: %v, and the note says %q", s.key, name, listed, n.state)
			}
		}
	}
}

// request sends an HTTP request and returns the response's status and body. For SUBSCRIBE it returns
// an empty body, because the response may be an endless stream.
func request(t *testing.T, method, url, body string) (int, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	resp, err := client.Do(req)
	if err != nil {
		t.Fatalf("%s %s %s: %v", method, url, body, err)
	}
	defer resp.Body.Close()
	if strings.Contains(body, `"SUBSCRIBE"`) {
		return resp.StatusCode, ""
	}
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// webPaths are the web page's files, and the directories of its API. They have no legacy form; test/integration/browser requests them.
var webPaths = []string{"/assets", "/licenses.txt", "/relay", "/views"}

// checkEndpoints requests every call or path of a section, and ignores other kinds of sections.
// Exactly those marked "never" must be missing, which means status 501 for a call and 404 for a
// path. The others may reject the minimal request, but not with a server error.
func checkEndpoints(t *testing.T, c *native.Cluster, s section, notes []note) {
	t.Helper()
	for _, name := range s.names {
		method := http.MethodPost
		url := ""
		body := fmt.Sprintf(`{"type":%q}`, name)
		missingStatus := http.StatusNotImplemented
		switch s.key {
		case "scheduler-call":
			url = "http://" + c.Master + "/api/v1/scheduler"
			body = fmt.Sprintf(`{"type":%q,"framework_id":{"value":"nobody"}}`, name)
		case "executor-call":
			url, body = "http://"+c.Agents[0]+"/api/v1/executor",
				fmt.Sprintf(`{"type":%q,"framework_id":{"value":"f"},"executor_id":{"value":"x"}}`, name)
		case "master-call":
			url = "http://" + c.Master + "/api/v1"
		case "agent-call":
			url = "http://" + c.Agents[0] + "/api/v1"
		// Paths are requested in their legacy form, with the daemon's prefix and a .json suffix.
		case "master-path":
			if slices.Contains(webPaths, name) || name == "/kubernetes" { // test/integration/pods requests the latter
				continue
			}
			method = http.MethodGet
			url = "http://" + c.Master + "/master" + name + ".json"
			body = ""
			missingStatus = http.StatusNotFound
		case "agent-path":
			method = http.MethodGet
			url = "http://" + c.Agents[0] + "/slave(1)" + name + ".json"
			body = ""
			missingStatus = http.StatusNotFound
		default:
			return
		}
		code, text := request(t, method, url, body)
		n := find(notes, s.key, name)
		missing, wantMissing := code == missingStatus, n != nil && n.state == "never"
		serverError := code >= 500 && !missing
		if missing != wantMissing || serverError {
			t.Errorf("%s %s: answered with %d %.200s, and the note is %+v", s.key, name, code, text, n)
		}
	}
}

// readSource returns the concatenated Go source of the server-side packages, without tests and
// generated code.
func readSource(t *testing.T) string {
	t.Helper()
	var all bytes.Buffer
	for _, dir := range []string{"master", "agent", "allocator", "api/mesos/resources", "containerizer", "network", "api/mesos/ids", "api/mesos/labels"} {
		err := filepath.WalkDir(filepath.Join("../../..", dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") ||
				strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go") {
				return err
			}
			text, err := os.ReadFile(path)
			all.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}

// checkInSource checks that each enum value in names occurs in source, except that those marked
// "never" must not occur. key is the section, and prefix is a regular expression for the part of the
// Go constant before the name.
func checkInSource(t *testing.T, source string, notes []note, key, prefix string, names []string) {
	t.Helper()
	for _, name := range names {
		n := find(notes, key, name)
		found := regexp.MustCompile(`\b` + prefix + name + `\b`).MatchString(source)
		if wantFound := n == nil || n.state != "never"; found != wantFound {
			t.Errorf("%s %s: in the code: %v, and the note is %+v", key, name, found, n)
		}
	}
}

// checkFields checks that every field that a call can contain is either used by mezzo or explained
// in a note, and that every field note matches an existing field. As a heuristic, a field counts as
// used if its Go name or getter occurs anywhere in source.
func checkFields(t *testing.T, source string, notes []note) {
	t.Helper()
	words := map[string]bool{} // every identifier-like word in source
	for _, w := range regexp.MustCompile(`[A-Za-z_][A-Za-z0-9_]*`).FindAllString(source, -1) {
		words[w] = true
	}
	allFields := map[string]bool{} // by full name
	seen := map[protoreflect.FullName]bool{}
	var walk func(m protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		if seen[m.FullName()] {
			return
		}
		seen[m.FullName()] = true
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			name := goName(string(f.Name()))
			allFields[string(f.FullName())] = true
			if !words[name] && !words["Get"+name] && find(notes, "field", string(f.FullName())) == nil {
				t.Errorf("field %s is not used in the source and has no note", f.FullName())
			}
			if f.Message() != nil {
				walk(f.Message())
			}
		}
	}
	for _, m := range []protoreflect.ProtoMessage{&scheduler.Call{}, &executor.Call{}, &master.Call{}, &agent.Call{}} {
		walk(m.ProtoReflect().Descriptor())
	}
	for _, n := range notes {
		for _, pattern := range n.names {
			if n.section != "field" {
				continue
			}
			found := false
			for name := range allFields {
				found = found || matches(pattern, name)
			}
			if !found {
				t.Errorf("the note for %s matches no field", pattern)
			}
		}
	}
}

// goName converts a protobuf field name to its Go name, such as task_id to TaskId.
func goName(field string) string {
	var b strings.Builder
	for part := range strings.SplitSeq(field, "_") {
		b.WriteString(strings.ToUpper(part[:1]) + part[1:])
	}
	return b.String()
}

// TestNotes checks that readNotes rejects malformed and duplicate notes, and that matches handles
// wildcards.
func TestNotes(t *testing.T) {
	for _, bad := range []string{
		"a | b | done",                        // missing column
		"a | b | soon | x",                    // unknown state
		"a | b | done | ",                     // empty reason
		"a | b b | done | x",                  // duplicate name in one note
		"a | b | done | x\na | b | never | y", // duplicate name in two notes
	} {
		if _, err := readNotes(bad); err == nil {
			t.Errorf("readNotes(%q) succeeded, want an error", bad)
		}
	}
	for pattern, names := range map[string][]string{"a.*": {"a.b", "a."}, "a.*_x_*": {"a.b_x_c"}, "*": {"a"}, "a": {"a"}} {
		for _, name := range names {
			if !matches(pattern, name) {
				t.Errorf("%s does not match %s", pattern, name)
			}
		}
	}
	for pattern, name := range map[string]string{"a.*": "b.a.", "a.*_x_*": "a.b_y_c", "a": "ab", "*b": "a"} {
		if matches(pattern, name) {
			t.Errorf("%s matches %s", pattern, name)
		}
	}
}
