package master_test

import (
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/codec"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
)

// TestPage checks that a browser gets the HTML overview at /, with names escaped, and that other
// clients, methods and paths get 404.
func TestPage(t *testing.T) {
	m := startMaster(t, nil)
	registerAgent(t, m, "host1", "cpus:4;mem:1024")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{
		User: proto.String("u"), Name: proto.String("<b>run</b>"),
		// This label announces a task that has not been launched yet. The page lists it as WAITING.
		Labels: labels.WithWaiting(nil, []labels.Waiting{{TaskID: "web-1", Resources: "cpus:1"}}),
	})
	s.offer()
	browser := map[string]string{"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}
	resp, body := do(t, http.MethodGet, "http://"+m.Addr()+"/", browser, nil)
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/html; charset=utf-8" {
		t.Errorf("got status %d, header %v; want 200 with HTML", resp.StatusCode, resp.Header)
	}
	if policy := resp.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'; style-src 'sha256-") {
		t.Errorf("Content-Security-Policy is %q, want one that allows only the page's own style", policy)
	}
	for _, want := range []string{
		"<td>host1</td><td>ACTIVE</td><td>4</td>", "<td>web-1</td><td>WAITING</td>", "<td>&lt;b&gt;run&lt;/b&gt;</td>",
		"export MEZZO_MASTER=" + m.Addr(),
	} {
		if !strings.Contains(body, want) {
			t.Errorf("the page lacks %s:\n%s", want, body)
		}
	}
	if status, body := fetch(t, m, "/"); status != http.StatusNotFound || body != "no page at /; see /help for the API\n" {
		t.Errorf("without a browser: %d %q", status, body)
	}
	if resp, _ := do(t, http.MethodPost, "http://"+m.Addr()+"/", browser, nil); resp.StatusCode != http.StatusNotFound {
		t.Errorf("POST: status %d, want 404", resp.StatusCode)
	}
	if resp, _ := do(t, http.MethodGet, "http://"+m.Addr()+"/nowhere", browser, nil); resp.StatusCode != http.StatusNotFound {
		t.Errorf("unknown path: status %d, want 404", resp.StatusCode)
	}
}
