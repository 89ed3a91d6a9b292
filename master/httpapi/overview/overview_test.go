package overview_test

import (
	"crypto/sha256"
	"encoding/base64"
	"reflect"
	"strings"
	"testing"

	"mezzo/master/httpapi/overview"
)

// fillWithXSS sets every string field of the struct v to a cross-site scripting payload.
func fillWithXSS(v reflect.Value) {
	for i := range v.NumField() {
		if f := v.Field(i); f.Kind() == reflect.String {
			f.SetString(`"'><script>alert(1)</script><img src=x onerror=alert(1)>`)
		}
	}
}

// TestFieldsAreEscaped checks that every field on the page is HTML-escaped, and that only a truncated
// table mentions omitted rows.
func TestFieldsAreEscaped(t *testing.T) {
	var p overview.Page
	var agent overview.Agent
	var task overview.Task
	fillWithXSS(reflect.ValueOf(&p).Elem())
	fillWithXSS(reflect.ValueOf(&agent).Elem())
	fillWithXSS(reflect.ValueOf(&task).Elem())
	// All is the length of the whole list, so the agent table is complete and the task table omits two rows.
	p.Agents = overview.Table[overview.Agent]{Rows: []overview.Agent{agent}, All: 1}
	p.Tasks = overview.Table[overview.Task]{Rows: []overview.Task{task}, All: 3}
	html, err := p.HTML()
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"<script", "<img", `"'>`} {
		if strings.Contains(string(html), bad) {
			t.Errorf("the page contains unescaped %s:\n%s", bad, html)
		}
	}
	// The fields must be escaped, not dropped. The two rows have ten string fields each.
	if n := strings.Count(string(html), "&lt;script&gt;"); n < 20 {
		t.Errorf("the escaped payload appears %d times, want at least 20", n)
	}
	if !strings.Contains(string(html), "And 2 more: <code>mezzo ps -a</code>") {
		t.Errorf("the task table has no note about its two omitted rows:\n%s", html)
	}
	if strings.Contains(string(html), "<code>mezzo agents</code> lists all") {
		t.Errorf("the complete agent table has a note about omitted rows:\n%s", html)
	}
}

// TestContentSecurityPolicy checks that the hash in the Content-Security-Policy matches the rendered style sheet,
// and that the page has no style attributes, which the policy would block.
func TestContentSecurityPolicy(t *testing.T) {
	html, err := (&overview.Page{}).HTML()
	if err != nil {
		t.Fatal(err)
	}
	_, style, _ := strings.Cut(string(html), "<style>")
	style, _, found := strings.Cut(style, "</style>")
	sum := sha256.Sum256([]byte(style))
	if want := "default-src 'none'; style-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "';"; !found ||
		!strings.HasPrefix(overview.Policy, want) {
		t.Errorf("policy %s, want %s …", overview.Policy, want)
	}
	if strings.Contains(string(html), " style=") {
		t.Error("the page has a style attribute, which the policy blocks")
	}
}
