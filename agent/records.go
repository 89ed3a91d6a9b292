package agent

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"mezzo/agent/archive"
	"mezzo/agent/core"
	"mezzo/agent/history"
	"mezzo/agent/launch"
	"mezzo/agent/task"
	pb "mezzo/api/history"
	"mezzo/api/ids"
	"mezzo/api/link"
	"mezzo/api/usage"
	"mezzo/internal/errs"
	"mezzo/internal/files"
	"mezzo/internal/pause"
)

// recorder writes the records of ended tasks to the archive, and answers the masters' queries
// for them.
type recorder struct {
	*inbox
	log      *slog.Logger
	workDir  string
	hostname string
	master   *uplink
	archive  *archive.Archive

	used    map[ids.ContainerID]*usage.ContainerUsage // last samples of tasks that are not recorded yet
	writing map[ids.ContainerID]chan struct{}         // closed once the task's record is written
	queries int                                       // number of queries being answered
}

const (
	// recordTries is how often a worker tries to write a record, with retryPause between.
	recordTries = 60
	// recordPatience is how long the agent waits for a record before it forgets the task all the
	// same.
	recordPatience = 5 * time.Second
	// maxQueries is how many queries may be answered at the same time.
	maxQueries = 4
)

// historyPath returns the path of the archive. Layout: package archive's.
func historyPath(workDir string) string { return filepath.Join(workDir, "meta", "history.db") }

func openArchive(cfg Config, log *slog.Logger) (*archive.Archive, error) {
	return archive.Open(historyPath(cfg.WorkDir), history.Limits{
		MaxAge: cfg.HistoryMaxAge, TotalBytes: int(cfg.HistoryMaxBytes), FrameworkBytes: int(cfg.HistoryMaxBytes / 4),
	}, log)
}

func (r *recorder) close() error { return errors.Join(r.archive.Flush(), r.archive.Close()) }

// ended records a task, in a worker. Nothing writes to the task's sandbox any more.
func (r *recorder) ended(e core.Ended) {
	id := e.Task.Container
	sandbox := e.Task.Run.Path(r.workDir)
	ended := history.Ended{
		Framework: e.Framework, Task: e.Task.Task, Container: string(id), What: launch.Describe(e.Task.Info),
		Hostname: r.hostname, Used: r.used[id], Sandbox: sandbox,
	}
	delete(r.used, id)
	written := make(chan struct{})
	r.writing[id] = written
	r.workers.Go(func() {
		ended.Stdout, ended.Stderr = lastOutput(sandbox, "stdout"), lastOutput(sandbox, "stderr")
		err := r.archive.Add(history.Record(ended))
		for try := 1; err != nil && try < recordTries && pause.For(r.ctx, retryPause) == nil; try++ {
			err = r.archive.Flush()
		}
		if err != nil {
			r.log.Error("can't save the record of an ended task", "task_id", e.Task.Info.GetTaskId().GetValue(), "err", err)
		}
		close(written)
		r.result(func() { delete(r.writing, id) })
	})
}

// keep keeps the last sample of a task for its record.
func (r *recorder) keep(id ids.ContainerID, u *usage.ContainerUsage) { r.used[id] = u }

// lastOutput returns the end of what a task wrote to a stream; nil if that is nothing, or can't
// be read. When the stream's file is full, it is renamed to name.1.
func lastOutput(sandbox, name string) *pb.Output {
	out, err := readTail(sandbox, name, history.TailBytes)
	if missing := history.TailBytes - len(out.GetTail()); err == nil && missing > 0 {
		if before, err := readTail(sandbox, name+".1", missing); err == nil {
			out.Tail, out.Cut = append(before.GetTail(), out.GetTail()...), before.Cut
		}
	}
	if err != nil || len(out.GetTail()) == 0 {
		return nil
	}
	return out
}

func readTail(sandbox, name string, most int) (*pb.Output, error) {
	f, err := files.Open(files.Place{Root: sandbox, Rel: name, Virtual: name})
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	tail := make([]byte, min(int64(most), st.Size()))
	n, err := f.ReadAt(tail, st.Size()-int64(len(tail)))
	if n < len(tail) {
		return nil, err
	}
	cut := st.Size() > int64(most)
	return &pb.Output{Tail: tail, Cut: &cut}, nil
}

// await waits for the records of the tasks that the next save forgets: if the agent dies before, the next
// agent still knows the tasks and records them. While writes to the disk fail, only one save waits.
func (r *recorder) await(changes map[string][]byte) {
	var late <-chan time.Time
	for key, value := range changes {
		id, ok := strings.CutPrefix(key, prefixes[core.LifeRecord])
		written := r.writing[ids.ContainerID(id)]
		if !ok || value != nil || written == nil {
			continue
		}
		if late == nil {
			late = time.After(recordPatience)
		}
		select {
		case <-written:
		case <-late:
			clear(r.writing)
		}
	}
}

// recordMissed records tasks that ended while an earlier agent process was dying, before it
// wrote their records.
func (r *recorder) recordMissed(v *core.View) {
	for _, f := range append(v.Frameworks, v.Completed...) {
		for _, t := range append(f.Tasks, f.Completed...) {
			statuses := t.Task.GetStatuses()
			if t.Exists || t.State != task.Done || len(statuses) == 0 {
				continue
			}
			ended := time.UnixMicro(int64(statuses[len(statuses)-1].GetTimestamp() * 1e6))
			if r.archive.Missed(string(t.Container), ended) {
				r.ended(core.Ended{Framework: f.Info, Task: t})
			}
		}
	}
}

// answer answers a master's query, in a worker.
func (r *recorder) answer(q *link.HistoryQuery) {
	asked := r.master.stream
	answer := &link.HistoryAnswer{Number: q.GetNumber()}
	send := func() {
		if r.master.stream == asked { // else the master that asked is gone
			r.master.send(&link.FromAgent{Message: &link.FromAgent_HistoryAnswer{HistoryAnswer: answer}})
		}
	}
	if r.queries >= maxQueries {
		answer.Error = "the agent answers other queries"
		send()
		return
	}
	r.queries++
	r.workers.Go(func() {
		var err error
		if answer.Records, answer.More, err = r.archive.Find(q.GetQuery()); err != nil {
			r.log.Error("can't read the history of ended tasks", "err", err)
			answer.Error = errs.Text(err)
		}
		r.result(func() {
			r.queries--
			send()
		})
	})
}
