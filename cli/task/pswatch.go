package task

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
	"mezzo/internal/recent"
)

// The lists that `mezzo ps --watch` follows. Both begin with the newest task, and have the largest page of the API.
const (
	watchedActive = "tasks?state=active&sort=-started&limit=1000"
	watchedEnded  = "tasks?state=ended&sort=-ended&limit=1000"
)

// taskWatch turns the lists of a watch into one line for each change.
type taskWatch struct {
	d    cmdutil.Deps      // has stdout and the clock
	op   *cmdutil.Operator // asks why a task waits
	json bool              // print lists of JSON instead of a table
	// filter is the end of both requests, with the user's words and team.
	filter string
	all    bool // also print the tasks that ended before the watch began

	// printed has the last state that was printed, for more tasks than both lists hold. So a new leader, whose lists
	// fill gradually, causes no repeats.
	printed    *recent.Map[watchedTask, printedState]
	stream     int             // counts the streams, each of which has one leader
	answered   map[string]bool // the requests that had an answer
	widths     []int           // of the columns so far; nil before the header
	warned     bool            // the user knows that the list is incomplete
	frameworks bool            // the table has the column FRAMEWORK
	firstTeam  string          // of the first printed task that has one
	users      bool            // the table has the column USER
	teams      bool            // the table has the column TEAM
}

// watchedTask identifies a task. ended is 0 while it is active; a later task may reuse the ID.
type watchedTask struct {
	framework, id string
	ended         int64
}

// printedState is what a watch remembers of a task.
type printedState struct {
	state   string
	started time.Time
	stream  int // the stream that has reported started
}

// differsFrom reports whether s needs a line after last. A later start means a new task that reuses the ID. That holds only
// within one stream, because a new leader may report a later start for the same task.
func (s printedState) differsFrom(last printedState) bool {
	return s.state != last.state || s.stream == last.stream && s.started.After(last.started)
}

// watchTasks implements `mezzo ps --watch`. It follows the leader until ctx ends.
func watchTasks(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, asJSON, all bool, filter url.Values) error {
	w := &taskWatch{
		d: d, op: op, json: asJSON, all: all, printed: recent.NewMap[watchedTask, printedState](20_000), answered: map[string]bool{},
	}
	w.filter = "&" + filter.Encode()
	retry := liveness.NewRetry(backoff.Cluster)
	for {
		start := time.Now()
		follow := func() error {
			w.stream++
			return op.Client.Watch(ctx, []string{watchedActive + w.filter, watchedEnded + w.filter}, func(u views.Update) error {
				return w.update(ctx, u)
			})
		}
		var err error
		if len(w.answered) == 0 {
			err = follow()
		} else {
			err = op.Outlast(ctx, follow)
		}
		if ctx.Err() != nil || !client.IsTransient(err) || errors.As(err, new(*client.NoLeaderError)) {
			return err
		}
		if time.Since(start) > views.HeartbeatInterval {
			retry.Reset()
		}
		if err := pause.For(ctx, retry.Next()); err != nil {
			return err
		}
	}
}

// update prints the tasks of an answer that have changed.
func (w *taskWatch) update(ctx context.Context, u views.Update) error {
	if u.Request == "" { // a heartbeat
		return nil
	}
	u.Request = strings.TrimSuffix(u.Request, w.filter)
	var list views.List[views.Task]
	if err := json.Unmarshal(u.Data, &list); err != nil {
		return fmt.Errorf("the master's list of tasks: %w", err)
	}
	if u.Request == watchedActive && list.Total > len(list.Items) && !w.warned {
		w.warned = true
		w.op.Progress("%d tasks are active; this shows the newest %d, and all that end", list.Total, len(list.Items))
	}
	hidden := u.Request == watchedEnded && !w.answered[u.Request] && !w.all
	w.answered[u.Request] = true
	var changed []views.Task
	for _, t := range slices.Backward(list.Items) {
		key := watchedTask{framework: t.Framework, id: t.ID}
		if u.Request == watchedEnded {
			key.ended = t.Ended.UnixMilli()
		}
		// The text of a message may change all the time.
		state := printedState{fmt.Sprint(output.TaskState(&t), t.Agent, t.Message == ""), t.Started, w.stream}
		if last, _ := w.printed.Get(key); state.differsFrom(last) && !hidden {
			changed = append(changed, t)
		}
		w.printed.Put(key, state)
	}
	resolve.ReplaceGuesses(ctx, w.op, changed)
	return w.print(changed)
}

// print writes a line for each task, or one line of JSON for all. Columns only grow, so lines stay aligned with those
// before them if they can.
func (w *taskWatch) print(tasks []views.Task) error {
	if w.json {
		list := views.List[views.Task]{Items: tasks, Total: len(tasks), States: map[string]int{}}
		for _, t := range tasks {
			list.States[string(t.State)]++
		}
		if len(tasks) == 0 {
			return nil
		}
		return json.NewEncoder(w.d.Stdout).Encode(list)
	}
	out := &output.Table{Out: w.d.Stdout, Widths: w.widths}
	row := func(cells ...string) {
		if !w.frameworks {
			cells = slices.Delete(cells, 8, 9)
		}
		if !w.teams {
			cells = slices.Delete(cells, 7, 8)
		}
		if !w.users {
			cells = slices.Delete(cells, 6, 7)
		}
		out.Row(cells...)
	}
	frameworks, teams := w.frameworks || slices.ContainsFunc(tasks, resolve.IsOfFramework), w.teams
	for _, t := range tasks {
		w.firstTeam = cmp.Or(w.firstTeam, t.Team)
		teams = teams || t.Team != "" && t.Team != w.firstTeam
	}
	// The first task of a framework, of a job or of a second team adds a column, and so a new heading.
	users := w.users || hasSubmitters(tasks)
	if w.widths == nil || frameworks != w.frameworks || teams != w.teams || users != w.users {
		w.frameworks, w.teams, w.users = frameworks, teams, users
		out.Widths = []int{len(time.TimeOnly), 24, len("RUNNING (starting)"), 4, 7, 12, 20}
		row("TIME", "TASK", "STATE", "CPUS", "MEM", "AGENT", "USER", "TEAM", "FRAMEWORK", "MESSAGE")
	}
	for _, t := range tasks {
		row(cmp.Or(t.Ended, w.d.Now()).Local().Format(time.TimeOnly), t.ID, output.TaskState(&t), readable.CPUs(t.Allocated.CPUs),
			readable.Bytes(t.Allocated.MemBytes), t.Host, t.Submitter, t.Team, t.FrameworkName, messageCell(&t))
	}
	err := out.Flush()
	w.widths = out.Widths
	return err
}
