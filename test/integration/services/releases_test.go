package services

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// TestReleases checks what the tasks see after a project has gone back, by itself and by a command. The core's stories have the rules.
func TestReleases(t *testing.T) {
	t.Parallel()
	c := &company{Cluster: native.Start(t), t: t, secrets: map[string]string{}}
	c.root = native.NewUser(t, c.Master)
	c.ci = c.add("ci", "in the team default")
	c.root.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	dir := t.TempDir()
	// up returns the arguments for a file whose services get a word as a secret and as an uploaded file. Each is NAME:COMMAND.
	up := func(word string, services ...string) []string {
		text := "name: shop\nservices:\n"
		for _, s := range services {
			name, command, _ := strings.Cut(s, ":")
			text += fmt.Sprintf("  %s: {image: 'upload://box', entrypoint: [sh, -c], command: [%q], network_mode: none, stop_grace_period: 1s,\n"+
				"    restart: always, secrets: [%[1]s], volumes: ['./%[1]s:/word:ro']}\n", name, command)
		}
		text += "secrets:\n"
		for _, s := range services {
			name, _, _ := strings.Cut(s, ":")
			text += fmt.Sprintf("  %s: {file: ./%[1]s}\n", name)
			if err := os.WriteFile(filepath.Join(dir, name), []byte(name+"-"+word), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return []string{"up", "--prune", "--yes", "-f", filepath.Join(dir, "compose.yaml")}
	}
	sees := func(service, word string) {
		t.Helper()
		testenv.Until(t, service+" has "+word, func() bool {
			out, _, _ := c.ci.Run(t, "exec", "shop/"+service, "cat", "/word", "/run/secrets/"+service)
			return out == strings.Repeat(service+"-"+word, 2)
		})
	}
	const idle = "exec sleep 100000"

	c.ci.Must(t, up("one", "web:"+idle, "old:"+idle)...)
	c.ci.Fails(t, "release 2 of shop has failed because of worker; release 1 runs again", up("two", "web:"+idle, "worker:exit 1")...)
	sees("web", "one")
	sees("old", "one")                                   // Its secret and its file have outlived it.
	testenv.Until(t, "the worker is gone", func() bool { // It is listed until its last task has ended.
		out, _, err := c.ci.Run(t, "services", "shop")
		return err == nil && !strings.Contains(out, "worker")
	})

	c.ci.Must(t, up("three", "web:"+idle)...)
	c.ci.Fails(t, "release 2 has failed", "rollback", "shop", "--release=2")
	c.ci.Must(t, "rollback", "shop")
	sees("web", "one")
	sees("old", "one")

	out, _, err := c.ci.Run(t, "releases", "shop", "-o", "json")
	var list api.Releases
	if err != nil || json.Unmarshal([]byte(out), &list) != nil || len(list.Releases) != 3 {
		t.Fatalf("got %q, %v; want three releases", out, err)
	}
	if bad, first := list.Releases[1], list.Releases[2]; bad.Outcome != api.RolledBack || !first.Current || first.RolledBackBy != "ci" {
		t.Errorf("got the releases %s", out)
	}
}
