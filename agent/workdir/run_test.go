package workdir

import "testing"

// TestSplitRun checks that a path is split at the executor's sandbox, even for a task in a task
// group, and that paths outside sandboxes are rejected (the rows with an empty root).
func TestSplitRun(t *testing.T) {
	// With the work_dir /w, this sandbox is /w/slaves/a/frameworks/f/executors/x/runs/c. The sandbox
	// of the group's task is its subdirectory tasks/t.
	run := Run{Agent: "a", Framework: "f", Executor: "x", Container: "c"}
	group := run
	group.Task = "t"
	for _, row := range []struct{ path, root, rel string }{
		{run.Path("/w") + "/stdout", run.Path("/w"), "stdout"},
		{run.Path("/w"), run.Path("/w"), "."},
		{group.Path("/w") + "/a/b", run.Path("/w"), "tasks/t/a/b"},
		{"/w/slaves/a/frameworks/f/executors/x/runs", "", ""},
		{"/w/meta/tasks.db", "", ""},
		{"/w/slaves/a/frameworks/f/volumes/x/runs/c/stdout", "", ""},
		{"/etc/passwd", "", ""},
	} {
		if root, rel, ok := SplitRun("/w", row.path); root != row.root || rel != row.rel || ok != (row.root != "") {
			t.Errorf("SplitRun(%q) = %q, %q, %v; want %q, %q", row.path, root, rel, ok, row.root, row.rel)
		}
	}
}
