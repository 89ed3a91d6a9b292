package hostile

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// passwdPrefix is the beginning of /etc/passwd. A response that contains it has leaked a host file.
const passwdPrefix = "root:x:0:"

// testFiles checks that the agent's /files endpoints serve nothing outside a sandbox and reject
// invalid parameters. A task first fills its sandbox with traps: symlinks that escape or loop, a
// FIFO, invalid UTF-8 and a huge sparse file. It is part of TestCluster.
func testFiles(t *testing.T, c *cluster) {
	f := subscribe(t, c.Master, nil)
	defer f.teardown(t)
	o := f.awaitFullOffer(hosts[0])
	f.accept([]*v1.Offer{o}, commandTask(o, "trap", `
		ln -s /etc/passwd link && ln -s / root && ln -s ../../../../../../../.. up && ln -s loop loop &&
		mkfifo fifo && mkdir dir && echo inside > dir/file && ln -s dir/file inner &&
		printf 'a\377\000b<script>' > binary && printf x > "$(printf 'n\377\n<b>')" &&
		truncate -s 1T huge && echo ready && sleep 1000`, "cpus:1;mem:32"))
	defer func() {
		f.t = t
		f.kill("trap")
		f.awaitTerminal("trap")
		f.suppress()
		c.checkHealthy(t)
	}()
	agent := c.agentOf(t, hosts[0])
	sandbox := agent.sandbox(t, "trap")
	testenv.Until(t, "the traps are laid",
		func() bool { return strings.Contains(agent.get(t, "read", sandbox+"/stdout", "&offset=0"), "ready") })
	// A task may not create device nodes, so the test adds one: major 1, minor 5 is /dev/zero.
	if err := syscall.Mknod(sandbox+"/zero", syscall.S_IFCHR|0o666, 1<<8|5); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		verb, path, query string // the request is /files/VERB?path=PATH, followed by query
		status            int
		wantBody          string // a substring of the response
	}{
		{"browse", "", "", 400, "path"},
		{"browse", "/", "", 404, "sandbox"},
		{"browse", "/etc", "", 404, "/etc"},
		{"read", "/etc/passwd", "&offset=0", 404, "/etc/passwd"},
		{"download", "/etc/passwd", "", 404, "/etc/passwd"},
		{"download", "/proc/self/environ", "", 404, "/proc/self/environ"},
		{"read", sandbox + "/../../../../../../../../../../etc/passwd", "&offset=0", 404, ""},
		{"read", sandbox + "/%2e%2e/%2e%2e/stdout", "&offset=0", 404, ""},
		{"read", sandbox + `/..\..\..\etc\passwd`, "&offset=0", 404, ""},
		{"read", sandbox + "/stdout\x00.txt", "&offset=0", 400, "stdout"},
		{"read", sandbox + "/" + strings.Repeat("x", 1000), "&offset=0", 400, "xxx"},
		{"read", sandbox + strings.Repeat("/x", 200), "&offset=0", 404, "/x"},
		{"read", sandbox + strings.Repeat("/x", 1000), "&offset=0", 400, "too deep"},
		{"browse", sandbox + "/..", "", 404, "sandbox"},
		{"browse", sandbox + "/no-such-dir", "", 404, "no-such-dir"},
		{"browse", sandbox + "/stdout", "", 400, "not a directory"},
		{"read", sandbox + "/dir", "&offset=0", 400, "not a regular file"},
		{"read", sandbox, "&offset=0", 400, "not a regular file"},
		{"read", sandbox + "/stdout/x", "&offset=0", 404, "stdout/x"},
		// The traps in the sandbox.
		{"read", sandbox + "/link", "&offset=0", 400, "link"},
		{"download", sandbox + "/link", "", 400, "link"},
		{"read", sandbox + "/root/etc/passwd", "&offset=0", 400, "root"},
		{"browse", sandbox + "/root", "", 400, "root"},
		{"browse", sandbox + "/up", "", 400, "up"},
		{"download", sandbox + "/up/etc/passwd", "", 400, "up"},
		{"read", sandbox + "/loop", "&offset=0", 400, "loop"},
		{"read", sandbox + "/fifo", "&offset=0", 400, "not a regular file"},
		{"download", sandbox + "/fifo", "", 400, "not a regular file"},
		{"browse", sandbox + "/fifo", "", 400, "not a directory"},
		{"read", sandbox + "/zero", "&offset=0", 400, "not a regular file"},
		{"download", sandbox + "/zero", "", 400, "not a regular file"},
		// A symlink within the sandbox works, as do invalid UTF-8 in a file and in a file name.
		// "a" and "n" are the bytes that precede the invalid one.
		{"read", sandbox + "/inner", "&offset=0", 200, "inside"},
		{"read", sandbox + "/binary", "&offset=0", 200, `a`},
		{"browse", sandbox, "", 200, "n"},
		// The offset, length and jsonp parameters.
		// A missing offset, or -1, asks only for the file's size. 9223372036854775807 is MaxInt64.
		{"read", sandbox + "/stdout", "", 200, `"data":""`},
		{"read", sandbox + "/stdout", "&offset=-1", 200, `"data":""`},
		{"read", sandbox + "/stdout", "&offset=-2", 400, "offset"},
		{"read", sandbox + "/stdout", "&offset=x", 400, "offset"},
		{"read", sandbox + "/stdout", "&offset=1.5", 400, "offset"},
		{"read", sandbox + "/stdout", "&offset=0&length=-2", 400, "length"},
		{"read", sandbox + "/stdout", "&offset=99999999999999999999", 400, "offset"},
		{"read", sandbox + "/stdout", "&offset=9223372036854775807&length=9223372036854775807", 200, `"data":""`},
		{"read", sandbox + "/huge", "&offset=1000000000000&length=9223372036854775807", 200, `"offset":1000000000000`},
		{"read", sandbox + "/stdout", "&offset=0&length=0", 200, `"data":""`},
		{"read", sandbox + "/stdout", "&offset=0&jsonp=alert(1)//", 400, "jsonp"},
		{"read", sandbox + "/stdout", "&offset=0&jsonp=%3C/script%3E", 400, "jsonp"},
		{"read", sandbox + "/binary", "&offset=0&jsonp=show", 200, "show({"},
	} {
		t.Run(fmt.Sprintf("%s %.40s %.40s", tc.verb, strings.Replace(tc.path, sandbox, "SANDBOX", 1), tc.query), func(t *testing.T) {
			e := exchange{
				method: "GET", path: "/files/" + tc.verb + "?path=" + url.QueryEscape(tc.path) + tc.query, status: tc.status, wantBody: tc.wantBody,
			}
			e.do(t, http.DefaultClient, agent.addr)
			if body := agent.get(t, tc.verb, tc.path, tc.query); strings.Contains(body, passwdPrefix) {
				t.Errorf("the response leaks /etc/passwd: %.200q", body)
			}
		})
	}
	// Path traversal in a raw URL: unescaped, escaped once and escaped twice.
	for _, raw := range []string{
		"/files/read?offset=0&path=" + sandbox + "/../../../../../../../../../../etc/passwd",
		"/files/read?offset=0&path=" + sandbox + "/..%2f..%2f..%2f..%2f..%2f..%2f..%2f..%2f..%2f..%2fetc%2fpasswd",
		"/files/read?offset=0&path=" + sandbox + "/%252e%252e/%252e%252e/etc/passwd",
	} {
		exchange{method: "GET", path: raw, status: 404}.do(t, http.DefaultClient, agent.addr)
	}
	// Extra segments after the endpoint are ignored, so this is /files/read without a path.
	exchange{method: "GET", path: "/slave(1)/files/read/../../../etc/passwd", status: 400}.do(t, http.DefaultClient, agent.addr)
	testDownload(t, agent, sandbox)
}

// testDownload checks the response headers that stop a browser from rendering or running a file that
// a task wrote.
func testDownload(t *testing.T, agent agentClient, sandbox string) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, agent.url("download", sandbox+"/binary", ""), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for name, want := range map[string]string{
		"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff", "Content-Disposition": "attachment; filename=binary",
	} {
		if got := resp.Header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// agentClient is a client for the HTTP API of one agent.
type agentClient struct {
	c    *cluster
	addr string
}

// agentOf returns the agent with the given host name.
func (c *cluster) agentOf(t *testing.T, host string) agentClient {
	t.Helper()
	var answer struct {
		Slaves []struct{ Hostname, PID string }
	}
	if err := c.Get(t.Context(), "http://"+c.Master+"/slaves", &answer); err != nil {
		t.Fatal(err)
	}
	for _, s := range answer.Slaves {
		if s.Hostname == host {
			_, addr, _ := strings.Cut(s.PID, "@") // a Mesos PID has the form name@host:port
			return agentClient{c, addr}
		}
	}
	t.Fatalf("no agent %s", host)
	return agentClient{}
}

// sandbox waits until the agent reports the task's sandbox, and returns its path.
func (a agentClient) sandbox(t *testing.T, task string) string {
	t.Helper()
	var state struct {
		Frameworks []struct {
			Executors []struct {
				ID, Directory string
			}
		}
	}
	dir := ""
	testenv.Until(t, "the agent has a sandbox for "+task, func() bool {
		if err := a.c.Get(t.Context(), "http://"+a.addr+"/state", &state); err != nil {
			t.Fatal(err)
		}
		for _, f := range state.Frameworks {
			for _, e := range f.Executors {
				if e.ID == task { // a command task is listed as an executor with the task's ID
					dir = e.Directory
				}
			}
		}
		return dir != ""
	})
	return dir
}

// url returns the URL of /files/VERB for path. query is empty or starts with "&".
func (a agentClient) url(verb, path, query string) string {
	return fmt.Sprintf("http://%s/files/%s?path=%s%s", a.addr, verb, url.QueryEscape(path), query)
}

// get requests /files/VERB and returns the JSON response, or the text of the error if the request
// fails or the response is not JSON.
func (a agentClient) get(t *testing.T, verb, path, query string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var doc json.RawMessage
	if err := a.c.Get(ctx, a.url(verb, path, query), &doc); err != nil {
		return err.Error()
	}
	return string(doc)
}
