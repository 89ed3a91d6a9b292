//mezzo:pure file
package workdir

import (
	"errors"
	"path"
	"path/filepath"
	"strings"

	"mezzo/api/mesos/ids"
)

// Latest is the name of the symlink to an executor's newest run.
const Latest = "latest"

// Tmp is the sandbox subdirectory that serves as /tmp for a task that runs on the host's file system
// rather than in an image.
const Tmp = ".tmp"

// Tasks is the subdirectory of a task group's sandbox that contains the sandboxes of its tasks.
const Tasks = "tasks"

// Run identifies the sandbox of one run of an executor, that is, of one container started for it. If
// Task is set, it identifies the sandbox of a task in a task group, which is inside the executor's
// sandbox. The package comment shows the layout.
type Run struct {
	Agent     ids.AgentID
	Framework ids.FrameworkID
	Executor  ids.ExecutorID
	Container ids.ContainerID
	Task      ids.TaskID // empty unless the task is in a group
}

// Path returns the absolute path of r's sandbox.
func (r Run) Path(workDir string) string { return filepath.Join(workDir, r.Dir()) }

// Dir returns the path of r's sandbox, relative to the work_dir.
func (r Run) Dir() string {
	dir := filepath.Join(r.Runs(), string(r.Container))
	if r.Task != "" {
		dir = filepath.Join(dir, Tasks, string(r.Task))
	}
	return dir
}

// Runs returns the directory of all runs of r's executor, relative to the work_dir.
func (r Run) Runs() string {
	return filepath.Join("slaves", string(r.Agent), "frameworks", string(r.Framework), "executors", string(r.Executor), "runs")
}

// Validate returns an error if one of the IDs can't be the name of a directory.
//
// Errors: errs.Invalid.
func (r Run) Validate() error {
	if r.Task != "" {
		if err := ids.Validate("task", string(r.Task)); err != nil {
			return err
		}
	}
	return errors.Join(
		ids.Validate("agent", string(r.Agent)),
		ids.Validate("framework", string(r.Framework)),
		ids.Validate("executor", string(r.Executor)),
		ids.Validate("container", string(r.Container)),
	)
}

// Nested returns the path of a nested container's sandbox, relative to the work_dir. It is
// never inside its parent's sandbox: a task could plant a symlink there and redirect the agent.
func Nested(id ids.ContainerID) string { return filepath.Join("nested", string(id)) }

// Standalone returns the path of a standalone container's sandbox, relative to the work_dir.
// Its last element is the ID that the caller chose.
func Standalone(id ids.ContainerID) string { return filepath.Join("standalone", string(id)) }

// ContainerizerDir returns the directory of the containerizer's own state.
func ContainerizerDir(workDir string) string { return filepath.Join(workDir, "containers") }

// Sandboxes returns the directories that hold all sandboxes.
func Sandboxes(workDir string) []string {
	return []string{filepath.Join(workDir, "slaves"), filepath.Join(workDir, "nested"), filepath.Join(workDir, "standalone")}
}

// TrialSandbox returns the sandbox of the agent's own test container. It is on the file system of the tasks' sandboxes.
func TrialSandbox(workDir string) string { return filepath.Join(workDir, "slaves", "trial") }

// SplitRun splits a clean path into root, the sandbox of an executor's run, and rel, the rest.
// It does not check whether they exist. ok is false if p is not in such a sandbox.
//
// Tasks can replace anything inside their sandbox with a symlink, but nothing above it. So root
// is safe to open, and rel must be opened with os.Root or the like.
func SplitRun(workDir, p string) (root, rel string, ok bool) {
	inWorkDir, ok := strings.CutPrefix(p, workDir+"/")
	if !ok {
		return "", "", false
	}
	// The first eight parts must be slaves/<ID>/frameworks/<ID>/executors/<ID>/runs/<ID>, and a
	// ninth holds the rest. In the pattern below, "" stands for an ID.
	parts := strings.SplitN(inWorkDir, "/", 9)
	for i, name := range []string{"slaves", "", "frameworks", "", "executors", "", "runs", ""} {
		if i >= len(parts) || parts[i] == "" || name != "" && parts[i] != name {
			return "", "", false
		}
	}
	if len(parts) == 9 {
		rel = parts[8]
	}
	return filepath.Join(workDir, path.Join(parts[:8]...)), path.Clean("./" + rel), true
}
