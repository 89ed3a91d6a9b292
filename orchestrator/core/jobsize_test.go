package core

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// These verbs serve testdata/job-sizes.txt.
//
//	job_exit TASK peak=MIB [cpu=DURATION] [evicted|preempted]   the task ends so, or succeeds; its last status has that usage
//	job_sizes                                         counts the running jobs by their name, size and its source
//	job_histories                                     lists the stored histories
//	job_histories_of_team                             stores the histories without their user, as 0.3.0 did, and fails over
//	oversized                                         shows Core.Oversized
func init() {
	addVerbs(map[string]verb{
		"job_exit": func(w *world, args []string) {
			words, options := split(args)
			p := w.task(words[0])
			s := statusOf(p.Task, p.agent.id, v1.TaskState_TASK_FINISHED)
			if len(words) > 1 {
				s.State, s.Reason = v1.TaskState_TASK_FAILED.Enum(), v1.TaskStatus_REASON_CONTAINER_LIMITATION.Enum()
			}
			if slices.Contains(words, "preempted") {
				s.State, s.Reason = v1.TaskState_TASK_GONE.Enum(), v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum()
			}
			s.Uuid = []byte("uuid")
			peakMB := must(strconv.ParseUint(options["peak"], 10, 64))
			labels.AddUsed(s, labels.Totals{CPU: duration(cmp.Or(options["cpu"], "0")), PeakMemBytes: peakMB << 20})
			w.dropTask(p)
			w.updates = append(w.updates, update{p.agent, s})
		},
		"job_sizes": func(w *world, _ []string) {
			counts := map[string]int{}
			for _, t := range w.core.store.Tasks {
				line := fmt.Sprintf("%s with %v CPUs and %d MiB", t.Version.Spec.Name, float64(t.Size.CPUMilli)/1000, t.Size.MemMB)
				if r := t.Service().OneOff; r != nil {
					line += ", " + cmp.Or(string(r.Shown.SizeSource), "stated")
				}
				counts[line]++
			}
			for _, line := range sorted.Keys(counts) {
				w.print("running: %d of %s", counts[line], line)
			}
		},
		"oversized": func(w *world, _ []string) {
			list := w.core.Oversized(w.now)
			for _, row := range list.Oversized {
				w.print("%s", state.Encode(row))
			}
			w.print("too little data: %d", list.TooLittleData)
		},
		"job_histories_of_team": func(w *world, _ []string) {
			for _, key := range w.histories() {
				w.records["jobsize/"+path.Dir(key)] = w.records["jobsize/"+key]
				delete(w.records, "jobsize/"+key)
			}
			w.play([]string{"failover"})
		},
		"job_histories": func(w *world, _ []string) { w.print("histories: %v", w.histories()) },
	})
}

func (w *world) histories() (keys []string) {
	for _, key := range sorted.Keys(w.records) {
		if name, ok := strings.CutPrefix(key, "jobsize/"); ok {
			keys = append(keys, name)
		}
	}
	return keys
}

// script plays lines without the checks of TestHistories, which are slow for many jobs.
func (w *world) script(lines ...string) {
	for _, line := range lines {
		w.play(strings.Fields(line))
		w.pass(0)
	}
}

// An array of short elements without a size takes at most one more wave than with the default size, and rarely writes its history.
func TestShortElementsWithoutSizeAreFast(t *testing.T) {
	run := func(size string) (took time.Duration, writes int) {
		start := time.Unix(1e9, 0)
		w := newWorld(t, start)
		w.script("agents a", "trace saves", "job submit tiny array=400 image=exit:1 "+size)
		for job, _ := w.core.OneOffs().Get("tiny"); !job.Succeeded() && w.now.Sub(start) < time.Hour; job, _ = w.core.OneOffs().Get("tiny") {
			w.pass(time.Second)
		}
		return w.now.Sub(start), strings.Count(strings.Join(w.log, "\n"), "jobsize/")
	}
	stated, _ := run("cpus=0.1 mem=256")
	learned, writes := run("")
	if learned > stated*11/10 {
		t.Errorf("the array takes %v in simulated time, but %v with a stated size", learned, stated)
	}
	if writes == 0 || writes > 20 {
		t.Errorf("the history was written %d times", writes)
	}
}

// A flood of unique names is bounded, and does not push out a name that is used again and again.
func TestJobHistoriesAreBounded(t *testing.T) {
	w := newWorld(t, time.Unix(1e9, 0))
	w.script("agents a cpus=1000 mem=1000000", "job submit nightly array=2 image=exit:1", "pass 25h")
	for i := range 2100 {
		w.play(strings.Fields(fmt.Sprintf("job submit unique%d image=exit:1", i)))
		if i%100 == 99 {
			w.pass(10 * time.Second)
		}
	}
	if all := w.histories(); len(all) < 1800 || len(all) > 2000 || !strings.HasPrefix(all[0], "name/nightly/") {
		t.Errorf("%d histories are stored, and the first is %v", len(all), all[:min(len(all), 1)])
	}
}
