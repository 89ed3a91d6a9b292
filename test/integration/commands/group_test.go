package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// testGroup checks `mezzo run --group`. The tasks of a group can share a volume, one failing task
// ends the whole group, and logs, exec and kill accept the ID of each task. It is part of
// TestCommands.
func testGroup(t *testing.T, c *native.Cluster) {
	// group writes a task group file with one task per command, named t0, t1 and so on, and returns
	// the --group flag for it. All tasks mount the same volume at /shared.
	group := func(t *testing.T, commands ...string) string {
		t.Helper()
		var tasks []string
		for i, command := range commands {
			tasks = append(tasks, fmt.Sprintf(`{"name":"t%d","command":{"value":%q},
				"container":{"type":"MESOS","mesos":{"image":{"type":"DOCKER","docker":{"name":%q}}},
					"volumes":[{"container_path":"/shared","mode":"RW",
						"source":{"type":"SANDBOX_PATH","sandbox_path":{"type":"PARENT","path":"data"}}}]}}`, i, command, c.Image))
		}
		file := filepath.Join(t.TempDir(), "pod.json")
		if err := os.WriteFile(file, []byte(`{"tasks":[`+strings.Join(tasks, ",")+`]}`), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--group=" + file
	}
	t.Run("shared volume", func(t *testing.T) {
		// t0 renames the file into place, so that t1 never reads it half-written. `mezzo run`
		// prefixes each line of output with the task's name.
		r := run(t, c, "run",
			group(t, "echo hello > /shared/part; mv /shared/part /shared/file; echo written", "until cat /shared/file; do sleep 0.1; done"))
		if r.code != 0 || !strings.Contains(r.stdout, "t0 | written\n") || !strings.Contains(r.stdout, "t1 | hello\n") {
			t.Errorf("got %+v", r)
		}
	})
	t.Run("one fails", func(t *testing.T) {
		r := run(t, c, "run", group(t, "sleep 1000", "sleep 0.3; echo no >&2; exit 5"))
		if r.code != 5 || !strings.Contains(r.stderr, "t1 | no\n") {
			t.Errorf("got %+v", r)
		}
	})
	t.Run("other commands", func(t *testing.T) {
		proc := start(t, c, "run", group(t, "echo from 0; sleep 1000", "echo its own > mine; echo from 1; sleep 1000"))
		testenv.Until(t, "both tasks print", func() bool { return strings.Count(proc.stdout.String(), "from") == 2 })
		ids := regexp.MustCompile(`(?m)^t[01]-\w+`).FindAllString(run(t, c, "ps").stdout, -1)
		if slices.Sort(ids); len(ids) != 2 {
			t.Fatalf("ps lists %v", ids)
		}
		for i, id := range ids {
			testenv.Until(t, "logs shows the task's output", func() bool { return run(t, c, "logs", id).stdout == fmt.Sprintf("from %d\n", i) })
		}
		if r := run(t, c, "exec", ids[1], "--", "cat", "mine"); r.stdout != "its own\n" {
			t.Errorf("exec: %+v", r)
		}
		// One kill is enough to clean up, because it ends the whole group.
		if r := run(t, c, "kill", "--grace=0s", ids[0]); r.code != 0 {
			t.Errorf("kill: %+v", r)
		}
		wait(t, proc)
	})
}
