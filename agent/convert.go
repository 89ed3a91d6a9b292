package agent

import (
	"cmp"
	"errors"
	"os"
	"slices"

	"mezzo/agent/core"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	pb "mezzo/api/wire/history"
)

// This file converts what earlier releases have left in the work_dir. Package volume converts the volumes.

// sealEarlierResults makes the results of the jobs that have succeeded before 0.4.0 available. Nothing tells whether a loss of power
// has damaged their files, so they count as complete.
func (r *recorder) sealEarlierResults(v *core.View) {
	var problem error
	seal := func(t *v1.Task, sandbox string) {
		if t.GetState() == v1.TaskState_TASK_FINISHED {
			problem = cmp.Or(problem, r.results.Seal(sandbox))
		}
	}
	for _, f := range slices.Concat(v.Frameworks, v.Completed) { // The newest tasks have no record yet.
		for _, t := range slices.Concat(f.Tasks, f.Completed) {
			sandbox := t.Run.Path(r.workDir)
			if _, err := os.Lstat(sandbox); err == nil && t.Parent == "" && labels.Value(t.Info.GetLabels(), labels.OneOff) != "" {
				seal(t.Task, sandbox)
			}
		}
	}
	err := r.archive.Each(func(record *pb.Record) {
		kept, err := r.results.Keep(record)
		problem = cmp.Or(problem, err)
		if kept {
			seal(record.GetTask(), record.GetSandbox())
		}
	})
	if err := errors.Join(problem, err, r.results.Sync()); err != nil {
		r.log.Warn("can't seal the results of earlier jobs, so some count as gone", "err", err)
	}
}
