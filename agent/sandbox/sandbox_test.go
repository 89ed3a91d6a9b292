package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

// run identifies the sandbox that most tests create. A run is one container started for an executor.
var run = workdir.Run{Agent: "a1", Framework: "f1", Executor: "t1", Container: "c1"}

// TestMake checks the path, subdirectories and permissions of a new sandbox, and that the "latest"
// symlink points to the newest run.
func TestMake(t *testing.T) {
	work := t.TempDir()
	got, err := Make(work, run, []string{"data/x", "logs"}, nil /* sharedDirs */)
	if err != nil {
		t.Fatal(err)
	}
	if want := work + "/slaves/a1/frameworks/f1/executors/t1/runs/c1"; got != want || got != run.Path(work) {
		t.Errorf("sandbox %q, want %q", got, want)
	}
	for _, d := range []string{"data/x", "logs"} {
		if st, err := os.Stat(filepath.Join(got, d)); err != nil || !st.IsDir() {
			t.Errorf("%s: %v", d, err)
		}
	}
	// The parent's mode keeps other users out, even if the task changes the mode of its sandbox.
	for dir, want := range map[string]fs.FileMode{got: 0o755, filepath.Dir(got): 0o700, work + "/slaves": 0o711} {
		if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != want {
			t.Errorf("%s: mode %v, %v; want %v", dir, st.Mode(), err, want)
		}
	}
	second := run
	second.Container = "c2"
	for range 2 { // Make is idempotent
		if _, err := Make(work, second, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if to, err := os.Readlink(filepath.Join(filepath.Dir(got), workdir.Latest)); err != nil || to != "c2" {
		t.Errorf("latest points to %q, %v; want c2", to, err)
	}
}

// TestMakeRejectsUnsafeIDs checks that Make rejects IDs that are not safe as file names, says
// which ID is invalid, and creates nothing.
func TestMakeRejectsUnsafeIDs(t *testing.T) {
	work := t.TempDir()
	for _, bad := range []string{"", ".", "..", "../x", "a/b", "a\x00"} {
		for name, r := range map[string]workdir.Run{
			"agent":     {Agent: ids.AgentID(bad), Framework: "f", Executor: "e", Container: "c"},
			"framework": {Agent: "a", Framework: ids.FrameworkID(bad), Executor: "e", Container: "c"},
			"executor":  {Agent: "a", Framework: "f", Executor: ids.ExecutorID(bad), Container: "c"},
			"container": {Agent: "a", Framework: "f", Executor: "e", Container: ids.ContainerID(bad)},
		} {
			if _, err := Make(work, r, nil, nil); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s ID %q: got %v, want errs.Invalid naming that ID", name, bad, err)
			}
		}
	}
	if left, err := os.ReadDir(work); err != nil || len(left) > 0 {
		t.Errorf("work_dir contains %v, %v; want it empty", left, err)
	}
}

// TestMakeErrors checks that Make's errors include the sandbox's path and wrap the cause.
// This matters because the framework sees their text.
func TestMakeErrors(t *testing.T) {
	work := t.TempDir()
	// Make fails because a file is in the place of its top-level directory.
	if err := os.WriteFile(filepath.Join(work, "slaves"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := Make(work, run, nil, nil)
	if err == nil || !strings.Contains(err.Error(), run.Path(work)) {
		t.Errorf("error %v does not contain the sandbox's path", err)
	}
	if _, err := Make(filepath.Join(work, "missing"), run, nil, nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a work_dir: %v", err)
	}
}

// TestMakeFollowsNoLinkOut checks that Make fails rather than follow a symlink out of the work_dir.
func TestMakeFollowsNoLinkOut(t *testing.T) {
	work, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, filepath.Join(work, "slaves")); err != nil {
		t.Fatal(err)
	}
	if _, err := Make(work, run, nil, nil); err == nil {
		t.Error("Make followed a symlink out of the work_dir")
	}
	if left, err := os.ReadDir(outside); err != nil || len(left) > 0 {
		t.Errorf("the outside directory contains %v, %v; want it empty", left, err)
	}
}

// TestLinkOfEarlierTask checks that Make does not follow a symlink that an earlier task left in the
// same sandbox. Make sets mode 1777 on .tmp, the task's /tmp. If it followed the symlink from there
// to <work_dir>/meta, the agent's own state would become world-writable.
func TestLinkOfEarlierTask(t *testing.T) {
	work := t.TempDir()
	dir, err := Make(work, run, nil, nil)
	link := strings.Repeat("../", 8) + "meta" // a sandbox is eight levels below the work_dir
	if err = errors.Join(err, os.Mkdir(work+"/meta", 0o700), os.Symlink(link, filepath.Join(dir, workdir.Tmp))); err != nil {
		t.Fatal(err)
	}
	_, err = Make(work, run, []string{workdir.Tmp}, nil)
	if st, _ := os.Stat(work + "/meta"); err == nil || st.Mode().Perm() != 0o700 {
		t.Errorf("the agent followed the link: %v, %v", st.Mode(), err)
	}
}

// TestMakeShared checks that a group's tasks can write to deep shared directories, and that their symlinks lead the agent nowhere.
func TestMakeShared(t *testing.T) {
	work, task := t.TempDir(), run
	task.Task = "one"
	group := run.Path(work)
	if _, err := Make(work, task, nil, []string{"volumes/a/b", "volumes/a_b"}); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"volumes", "volumes/a", "volumes/a/b", "volumes/a_b"} {
		if st, err := os.Lstat(filepath.Join(group, dir)); err != nil || st.Mode() != fs.ModeDir|sharedMode {
			t.Errorf("%s: got %v, %v; want a world-writable directory", dir, st, err)
		}
	}
	victim := task.Path(work)
	for name, target := range map[string]string{"relative": "../tasks/one", "absolute": victim} {
		if err := os.Symlink(target, filepath.Join(group, "volumes", name)); err != nil {
			t.Fatal(err)
		}
		_, _ = Make(work, task, nil, []string{"volumes/" + name}) // the containerizer refuses to mount it
		if _, err := Make(work, task, nil, []string{"volumes/" + name + "/x"}); err == nil {
			t.Errorf("Make has followed the %s symlink", name)
		}
	}
	entries, _ := os.ReadDir(victim)
	if st, err := os.Stat(victim); err != nil || st.Mode().Perm() != runMode || len(entries) > 0 {
		t.Errorf("the symlinks' target has changed: %v, %v, %v", st, entries, err)
	}
}

// TestMakeSharedAfterACrash finds a directory as an agent leaves it that is killed between mkdir and chmod.
func TestMakeSharedAfterACrash(t *testing.T) {
	work := t.TempDir()
	for found, want := range map[fs.FileMode]fs.FileMode{0o755: sharedMode, 0o770: 0o770} { // only a task sets 0770
		dir := filepath.Join(run.Path(work), "volumes/a")
		if err := errors.Join(os.MkdirAll(dir, found), os.Chmod(dir, found)); err != nil {
			t.Fatal(err)
		}
		if _, err := Make(work, run, nil, []string{"volumes/a"}); err != nil {
			t.Fatal(err)
		}
		if st, err := os.Stat(dir); err != nil || st.Mode() != fs.ModeDir|want {
			t.Errorf("from %v: got %v, %v; want the mode %v", found, st, err, want)
		}
	}
}

// TestMakeSharedTogether launches the tasks of many groups at the same time. Each task must find its directories writable.
func TestMakeSharedTogether(t *testing.T) {
	work := t.TempDir()
	for i := range 200 {
		group := run
		group.Container = ids.ContainerID(fmt.Sprint("c", i))
		var launches sync.WaitGroup
		for _, name := range []ids.TaskID{"one", "two", "three", "four"} {
			launches.Go(func() {
				task := group
				task.Task = name
				_, err := Make(work, task, nil, []string{"volumes/v"})
				for _, dir := range []string{"volumes", "volumes/v"} {
					if st, _ := os.Stat(filepath.Join(group.Path(work), dir)); err != nil || st.Mode() != fs.ModeDir|sharedMode {
						t.Errorf("%s is not world-writable: %v", dir, err)
					}
				}
			})
		}
		launches.Wait()
	}
}
