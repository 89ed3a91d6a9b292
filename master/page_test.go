package master_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/api/mezzo/web"
	"mezzo/master"
)

// TestPage checks that only a browser gets the page at /, and that it needs no login for it.
func TestPage(t *testing.T) {
	m := startMaster(t, withLogins(t, ""), func(d *master.Deps) {
		d.Page = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "file ", r.URL.Path) })
	})
	browser := map[string]string{"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}
	for _, path := range []string{"/", "/assets/a.js"} {
		if _, body := do(t, http.MethodGet, "http://"+m.Addr()+path, browser, nil); body != "file "+path {
			t.Errorf("%s: %q", path, body)
		}
	}
	if status, body := fetch(t, m, "/"); status != http.StatusNotFound || body != "no endpoint at /; see /help for the API\n" {
		t.Errorf("without a browser: %d %q", status, body)
	}
	if resp, _ := do(t, http.MethodPost, "http://"+m.Addr()+"/", browser, nil); resp.StatusCode != http.StatusNotFound {
		t.Errorf("POST: status %d, want 404", resp.StatusCode)
	}
	if resp, _ := do(t, http.MethodGet, "http://"+m.Addr()+"/nowhere", browser, nil); resp.StatusCode != http.StatusNotFound {
		t.Errorf("unknown path: status %d, want 404", resp.StatusCode)
	}
}

// TestRelayWithoutCertificates checks sessions in a cluster without tokens. Its agents can't identify callers, so the
// master relays only for those that may do everything. test/integration/logins has the same for a closed cluster.
func TestRelayWithoutCertificates(t *testing.T) {
	var rules []string
	for _, action := range []string{"view_frameworks", "view_tasks", "view_executors", "access_sandboxes"} {
		rules = append(rules, fmt.Sprintf(`%q: [{"principals": {"values": ["web"]}, "users": {"type": "ANY"}}]`, action))
	}
	m := startMaster(t, withLogins(t, "{"+strings.Join(rules, ",")+"}"))
	base := "http://" + m.Addr()
	agentAPI := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "agent ", r.URL, r.Header.Get("Authorization"))
	}))
	defer agentAPI.Close()
	hello := newHello(t, "host1", "cpus:1")
	hello.Address = agentAPI.Listener.Addr().String()
	relay := base + "/relay/" + attachAgent(t, m, hello).mustNext().GetWelcome().GetAgentId().GetValue()
	const refusal = `{"problems":[{"message":"`
	for _, row := range []struct{ principal, secret, path, want string }{
		{"web", "w", "/task/log?task=t", "200 agent /task/log?task=t"},
		{"ads", "a", "/task/log?task=t", "403 " + refusal + "the agent can't identify you"},
		{"web", "w", "/task/exec", "403 " + refusal + "the agent can't identify you"},
		{"web", "w", "/task/terminal", "403 " + refusal + "the agent can't identify you"},
		{"web", "w", "/task/container/files", "403 " + refusal + "the agent can't identify you"},
		{"web", "w", "/task/container/file", "403 " + refusal + "the agent can't identify you"},
		{"web", "w", "/api/v1", "403 " + refusal + "the agent can't identify you"},
		{"web", "w", "/../state", "404 " + refusal + "no endpoint"},
	} {
		resp, body := post(t, base+web.SessionPath, nil, fmt.Appendf(nil, `{"principal":%q,"secret":%q}`, row.principal, row.secret))
		var s web.Session
		if err := json.Unmarshal([]byte(body), &s); err != nil || s.Principal != row.principal {
			t.Fatalf("%s logs in: %s", row.principal, body)
		}
		cookie := resp.Cookies()[0]
		session := map[string]string{"Cookie": cookie.Name + "=" + cookie.Value, web.KeyHeader: s.Key}
		resp, body = do(t, http.MethodGet, relay+row.path, session, nil)
		if got := fmt.Sprint(resp.StatusCode, " ", body); !strings.HasPrefix(got, row.want) || strings.Contains(got, "Basic") {
			t.Errorf("%s gets %q at %s, want %q", row.principal, got, row.path, row.want)
		}
	}
}

func TestHelpNamesTheDaemon(t *testing.T) {
	m := startMaster(t, withLogins(t, ""))
	if resp, _ := do(t, http.MethodGet, "http://"+m.Addr()+"/help", nil, nil); resp.Header.Get("Mezzo-Daemon") != "master" {
		t.Errorf("got the headers %v, want Mezzo-Daemon: master", resp.Header)
	}
}
