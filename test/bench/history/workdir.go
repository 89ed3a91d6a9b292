package history

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/uuid"

	archive "mezzo/agent/history"
	v1 "mezzo/api/mesos/v1"
	pb "mezzo/api/wire/history"
)

// FillWorkDir adds old sandboxes to the work directory of a stopped agent, and fills its records of ended tasks up to maxBytes,
// the agent's --history_max_size. The agent must have run a task.
func FillWorkDir(dir string, sandboxes, maxBytes int) error {
	found, err := filepath.Glob(filepath.Join(dir, "slaves/*-*/frameworks/*/executors"))
	if err != nil || len(found) == 0 {
		return errors.Join(fmt.Errorf("%s has no sandbox; run a task first", dir), err)
	}
	if err := parallel(1, sandboxes, func(i int) error { return addSandbox(filepath.Join(found[0], fmt.Sprint("past-", i))) }); err != nil {
		return err
	}
	const frameworks, outputBytes = 8, 1 << 10
	limits := archive.Limits{MaxAge: 24 * time.Hour, TotalBytes: maxBytes, FrameworkBytes: maxBytes / 4}
	records, err := archive.OpenArchive(filepath.Join(dir, "meta", "history.db"), limits, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	const sharingACommit = 256
	return errors.Join(parallel(sharingACommit, maxBytes/outputBytes, func(i int) error {
		id := fmt.Sprint("past-", i)
		return records.Add(&pb.Record{
			Task: &v1.Task{
				Name: &id, TaskId: &v1.TaskID{Value: &id}, FrameworkId: &v1.FrameworkID{Value: new(fmt.Sprint("past-", i%frameworks))},
				AgentId: &v1.AgentID{Value: new("past")}, State: v1.TaskState_TASK_FINISHED.Enum(),
			},
			ContainerId: new(uuid.NewString()), Ended: &v1.TimeInfo{Nanoseconds: new(time.Now().UnixNano())},
			Stdout: &pb.Output{Tail: []byte(strings.Repeat("x", outputBytes))},
		})
	}), records.Close())
}

func addSandbox(executor string) error {
	container := uuid.NewString()
	run := filepath.Join(executor, "runs", container)
	return errors.Join(os.MkdirAll(run, 0o755), os.Symlink(container, filepath.Join(executor, "runs", "latest")),
		os.WriteFile(filepath.Join(run, "stdout"), nil, 0o644), os.WriteFile(filepath.Join(run, "stderr"), nil, 0o644))
}
