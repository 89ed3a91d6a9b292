package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path"
	"strings"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/web"
	"mezzo/api/readable"
	"mezzo/api/wire/history"
	"mezzo/api/wire/outputtimes"
	"mezzo/internal/httpserve"
	"mezzo/internal/tasktool"
	"mezzo/internal/tenantfs/files"
)

// This file serves the paths below /task, which name a task instead of a directory or a container.

// namedTask is the task that a request below /task names with the parameters framework and task. A task that its caller
// may not see does not exist for it.
type namedTask struct {
	snap      *Snapshot       // what the caller may see
	container *v1.ContainerID // where the task runs; nil if it has ended
	dir       string          // its sandbox; empty if the caller may not read it
	record    *history.Record // set if only the history knows the task
	isJob     bool            // its output is a result
	isElement bool            // it belongs to an array or a gang
	hasInput  bool            // the task has a stream whose client sends its stdin; not set with record
	download  audit.Action    // describes a copy of its files, without the path
}

// findTask returns the newest run of the task that r names.
//
// Errors: errs.Invalid; errs.NotFound.
func (s *Server) findTask(r *http.Request) (*namedTask, error) {
	framework, id := r.URL.Query().Get("framework"), r.URL.Query().Get("task")
	if framework == "" || id == "" {
		return nil, fmt.Errorf("expecting ?framework=FRAMEWORK_ID&task=TASK_ID: %w", errs.Invalid)
	}
	snap, err := s.visible(r.Context())
	if err != nil {
		return nil, err
	}
	var found *namedTask
	for f, t := range snap.tasks() {
		if f.Info.GetId().GetValue() == framework && t.Info.GetTaskId().GetValue() == id {
			found = &namedTask{snap: snap, container: containerOf(f, t), dir: s.sandboxPath(t.Run)}
			found.download = onTask(copyOut, f.Info.GetPrincipal(), id, t.Info.GetName(), t.Info.GetLabels())
			found.isElement = labels.Value(t.Info.GetLabels(), labels.Array) != ""
			found.isJob = labels.IsJob(t.Info.GetLabels())
			found.hasInput = labels.IsTrue(t.Info.GetLabels(), labels.StreamInput)
		}
	}
	if found == nil {
		found, err = s.findRecord(r, snap, framework, id)
	}
	if found == nil && err == nil {
		err = fmt.Errorf("this agent knows no task %.100q: it has not arrived yet, or ended too long ago: %w", id, errs.NotFound)
	}
	return found, err
}

// containerOf returns the container in which a task runs or will run, or nil if the task has ended.
func containerOf(f core.Framework, t core.Task) *v1.ContainerID {
	switch {
	case t.State == task.Done:
		return nil
	case t.Custom:
		return t.Parent.Proto()
	}
	return listedTask(f, t).proto()
}

// findRecord returns a task from the history of ended tasks, or nil.
func (s *Server) findRecord(r *http.Request, snap *Snapshot, framework, id string) (*namedTask, error) {
	if s.History == nil {
		return nil, nil
	}
	records, _, err := s.History(&history.Query{Task: &id, FrameworkId: ids.FrameworkID(framework).Proto(), Output: new(true)})
	for _, record := range records {
		if record.GetTask().GetTaskId().GetValue() != id {
			continue
		}
		if found := s.recordedTask(r, record); found != nil {
			found.snap = snap
			return found, nil
		}
	}
	return nil, err
}

// recordedTask returns the task of a record, without a snapshot, or nil if r's caller may not see it.
func (s *Server) recordedTask(r *http.Request, record *history.Record) *namedTask {
	v := viewer{policy: s.Guard.Policy(), caller: guard.Caller(r.Context())}
	may := func(a access.Action, user string) bool {
		return v.may(a, access.Object{Value: cmp.Or(user, record.GetFrameworkUser()), Owner: record.GetPrincipal()})
	}
	user := record.GetTask().GetUser()
	if visible := v.seesEverything() || may(access.ViewFrameworks, "") && may(access.ViewTasks, user); !visible {
		return nil
	}
	found := &namedTask{record: record, isJob: labels.IsJob(record.GetTask().GetLabels())}
	t := record.GetTask()
	found.isElement = labels.Value(t.GetLabels(), labels.Array) != ""
	found.download = onTask(copyOut, record.GetPrincipal(), t.GetTaskId().GetValue(), t.GetName(), t.GetLabels())
	if may(access.AccessSandboxes, cmp.Or(record.GetSandboxUser(), user)) {
		found.dir = cmp.Or(record.GetSandbox(), "/")
	}
	return found
}

// placeInTask returns where a file of the task's sandbox is. No name leads out of the sandbox.
//
// Errors: errs.Forbidden; errs.NotFound.
func (s *Server) placeInTask(r *http.Request, t *namedTask, name string) (files.Place, error) {
	if t.dir == "" {
		err := fmt.Errorf("%s may not read the output and files of this task: %w", guard.Caller(r.Context()), errs.Forbidden)
		s.Guard.AuditRefusal(r, errs.Text(err))
		return files.Place{}, err
	}
	name = path.Clean("/" + name)
	if t.record == nil {
		p, err := s.resolvePath(t.snap, t.dir+name)
		p.Virtual = name
		return p, err
	}
	// The sandbox of a task in a group is below the group's, where the task can't plant a link.
	if _, _, ok := workdir.SplitRun(s.WorkDir, t.dir); !ok {
		return files.Place{}, fmt.Errorf("the task has no sandbox: %w", errs.NotFound)
	}
	return files.Place{Root: t.dir, Rel: path.Clean("." + name), Virtual: name}, nil
}

// requestedFile returns the place that the parameter path names in the sandbox of r's task.
func (s *Server) requestedFile(r *http.Request) (files.Place, error) {
	t, err := s.findTask(r)
	if err != nil {
		return files.Place{}, err
	}
	return s.placeInTask(r, t, r.URL.Query().Get("path"))
}

// maxListedFiles is the number of entries that web.FilesPath returns at most.
const maxListedFiles = 5000

// taskFiles serves web.FilesPath.
func (s *Server) taskFiles(w http.ResponseWriter, r *http.Request) error {
	p, err := s.requestedFile(r)
	if err != nil {
		return err
	}
	infos, more, err := files.ListSome(p, maxListedFiles)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(p.Root)
	if err != nil {
		return err
	}
	defer root.Close()
	list := web.Files{Files: []web.File{}, More: more}
	for _, i := range infos {
		if isLogRecord(i.Path) {
			continue
		}
		mode := files.ModeText(i.Mode)
		kind := cmp.Or(map[byte]string{'-': "file", 'd': "directory", 'l': "link"}[mode[0]], "other")
		file := web.File{Name: path.Base(i.Path), Type: kind, Size: i.Size, Modified: i.Modified.Unix(), Mode: mode, User: i.UID}
		if link := path.Join(p.Rel, file.Name); kind == "link" {
			target, _ := root.Readlink(link) // empty if the link was removed meanwhile
			file.Target = readable.Cut(target, maxShownTarget)
			if end, err := root.Stat(link); err == nil {
				file.LeadsTo, file.Size = tasktool.TypeOf(end.Mode()), end.Size()
			}
		}
		list.Files = append(list.Files, file)
	}
	return httpserve.JSON(w, r, list)
}

// maxShownTarget bounds web.File.Target in a sandbox, in bytes.
const maxShownTarget = 500

// isLogRecord reports whether a path in a sandbox, such as "/.stdout.times.1", is one of the logger's own records.
func isLogRecord(name string) bool {
	for _, stream := range []string{"stdout", "stderr"} {
		if strings.HasPrefix(name+".", "/"+outputtimes.FileName(stream)+".") || name == "/"+outputtimes.CutName(stream) {
			return true
		}
	}
	return false
}

// taskFile serves web.FilePath.
func (s *Server) taskFile(w http.ResponseWriter, r *http.Request) error {
	t, err := s.findTask(r)
	if err != nil {
		return err
	}
	p, err := s.placeInTask(r, t, r.URL.Query().Get("path"))
	if err == nil && p.Rel != "." {
		err = checkOutput(r, t, p.Rel)
	}
	if err != nil {
		return err
	}
	s.auditCall(r, t.download.With("path", p.Virtual))
	return files.Download(w, r, p)
}

// checkOutput refuses a request for a path in the sandbox of a job if the answer would contain only a part of stdout or stderr.
//
// Errors: errs.Invalid.
func checkOutput(r *http.Request, t *namedTask, name string) error {
	if !t.isJob || isSet(r.URL.Query(), web.PartialParameter) {
		return nil
	}
	return tasktool.CheckOutputBelow(t.dir, name)
}
