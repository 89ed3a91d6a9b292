package task

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/internal/recent"
)

// TestTaskWatch tells the answers of a watch through a failover, and checks which tasks each of them prints.
func TestTaskWatch(t *testing.T) {
	var out bytes.Buffer
	w := &taskWatch{frameworks: true,
		d: cmdutil.Deps{Stdout: &out, Now: time.Now}, printed: recent.NewMap[watchedTask, printedState](100), answered: map[string]bool{},
		widths: []int{}, // no header
	}
	for _, step := range []struct{ what, request, tasks, want string }{
		{"the first list, oldest first", watchedActive, "b:staging a:running", "a:RUNNING b:STAGING"},
		{"tasks that ended before", watchedEnded, "old:failed", ""},
		{"a change", watchedActive, "b:running a:running", "b:RUNNING"},
		{"a task leaves", watchedActive, "b:running", ""},
		{"and has ended", watchedEnded, "a:killed old:failed", "a:KILLED"},
		{"a new task reuses the ID between two answers", watchedActive, "b:running@1", "b:RUNNING"},
		{"it ends", watchedEnded, "b:failed@1 a:killed old:failed", "b:FAILED"},
		{"and another one in the same second", watchedEnded, "b:failed@2 b:failed@1 a:killed old:failed", "b:FAILED"},
		{"a new leader knows nothing", watchedActive, "", ""},
		{"its agents return, and report a later start", watchedActive, "b:running@3", ""},
		{"with their ended tasks", watchedEnded, "old:failed", ""},
		{"a hostile ID", watchedActive, "\x1b[2J:running b:running@3", "�[2J:RUNNING"},
	} {
		if strings.HasPrefix(step.what, "a new leader") {
			w.stream++
		}
		var list views.List[views.Task]
		for task := range strings.FieldsSeq(step.tasks) {
			id, state, _ := strings.Cut(task, ":")
			state, at, _ := strings.Cut(state, "@") // when it started and ended, in milliseconds
			ms, _ := strconv.ParseInt(at, 10, 64)
			when := time.UnixMilli(ms)
			list.Items = append(list.Items, views.Task{ID: id, State: views.TaskState(state), Started: when, Ended: when})
		}
		data, _ := json.Marshal(list)
		out.Reset()
		if err := w.update(t.Context(), views.Update{Request: step.request, Status: http.StatusOK, Data: data}); err != nil {
			t.Fatal(err)
		}
		var got []string
		for line := range strings.Lines(out.String()) {
			got = append(got, strings.Join(strings.Fields(line)[1:3], ":"))
		}
		if strings.Join(got, " ") != step.want {
			t.Errorf("%s: printed %q, want %q", step.what, got, step.want)
		}
	}
}

// TestWatchNamesTeams checks that the first task of a second team adds the column TEAM.
func TestWatchNamesTeams(t *testing.T) {
	var out bytes.Buffer
	w := &taskWatch{d: cmdutil.Deps{Stdout: &out, Now: time.Now}}
	for _, step := range []struct {
		team   string
		column bool
	}{{"shop", false}, {"shop", false}, {"ads", true}} {
		if err := w.print([]views.Task{{ID: "web", Team: step.team, BuiltIn: true}}); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); strings.Contains(text, "TEAM") != step.column || strings.Contains(text, step.team) != step.column {
			t.Errorf("after a task of %s:\n%s", step.team, text)
		}
	}
}

func TestCopyAndPortArguments(t *testing.T) {
	for arg, want := range map[string]string{"shop/web.2:/a:b": "shop/web.2", "./a:b": "", "/a:b": "", "file": ""} {
		if task, _ := SplitPath(arg); task != want {
			t.Errorf("%s names the task %q, want %q", arg, task, want)
		}
	}
	for arg, want := range map[string][2]uint16{"80": {80, 80}, "8080:80": {8080, 80}, ":80": {0, 80}, "80:": {}, "0": {}, "70000:1": {}} {
		if local, port, err := parsePorts(arg); [2]uint16{local, port} != want || (err == nil) != (port != 0) {
			t.Errorf("%s: %d, %d, %v; want %v", arg, local, port, err, want)
		}
	}
}
