package cli_test

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestDownVolumes checks which volumes `mezzo down --volumes` deletes. Those named old_… are as 0.1.0 has stored them.
func TestDownVolumes(t *testing.T) {
	c := newCluster(t)
	mux := c.server.Config.Handler.(*http.ServeMux)
	mux.HandleFunc("/services/", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	mux.HandleFunc("GET /services/volumes", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"volumes": [
		  {"project": "shop", "name": "own", "owned": true}, {"project": "shop", "name": "external", "external": true},
		  {"project": "shop", "name": "external_now", "owned": true}, {"project": "blog", "name": "foreign", "owned": true},
		  {"project": "shop", "name": "old_own"}, {"project": "shop", "name": "old_external"}, {"project": "shop", "name": "old_2"}]}`)
	})
	const rest = `
services:
  db: {image: db, volumes: ["one:/a", "two:/b", "each:/c"]}
volumes:
  one: {name: old_own}
  two: {name: old_external, external: true}
  each: {name: "old_{{.Task.Slot}}"}
  external_now: {external: true}
`
	t.Chdir(t.TempDir())
	for project, want := range map[string]string{"shop": "own old_own old_2", "other": "own external_now"} {
		if err := os.WriteFile("compose.yaml", []byte("name: "+project+rest), 0o600); err != nil {
			t.Fatal(err)
		}
		r := c.run("down", "--volumes", "shop")
		var deleted []string
		for _, match := range regexp.MustCompile(`deleted volume (\w+)`).FindAllStringSubmatch(r.stderr, -1) {
			deleted = append(deleted, match[1])
		}
		if r.err != nil || strings.Join(deleted, " ") != want {
			t.Errorf("with the file of %s: %v\n%swant it to delete %s", project, r.err, r.stderr, want)
		}
	}
}
