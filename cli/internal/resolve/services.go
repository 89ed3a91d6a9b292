package resolve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/internal/liveness"
)

const (
	MissingService = "SERVICE: `mezzo services` lists them"
	ServiceNaming  = `SERVICE is the name of a service, or PROJECT/SERVICE. If several projects have the name,
the one whose Compose file is in the current directory is meant.`
)

// Selection is a project, or one of its services.
type Selection struct {
	Project *services.Project
	Service *services.Service // nil for the whole project
	Slot    int               // the replica that the user named, as in web.2; -1 for all
}

// Scope returns the scope for requests about the selection.
func (s Selection) Scope() services.Scope {
	scope := services.Scope{Team: s.Project.Team, Project: s.Project.Name}
	if s.Service != nil {
		scope.Service = s.Service.Name
	}
	return scope
}

// String returns "PROJECT" or "PROJECT/SERVICE". The second is also the name of the service's tasks.
func (s Selection) String() string {
	if s.Service == nil {
		return s.Project.Name
	}
	return s.Project.Name + "/" + s.Service.Name
}

// All returns the selected services.
func (s Selection) All() []services.Service {
	if s.Service == nil {
		return s.Project.Services
	}
	return []services.Service{*s.Service}
}

// Tasks returns the selected tasks of one of the selected services that have ended, or those that have not.
func (s Selection) Tasks(service services.Service, ended bool) []services.Task {
	return slices.DeleteFunc(slices.Clone(service.Tasks), func(t services.Task) bool {
		return s.Slot >= 0 && t.Slot != s.Slot || HasEnded(t) != ended
	})
}

// FullID returns the full ID of a task of the selected project.
func (s Selection) FullID(t services.Task) string { return views.FullID(s.Project.FrameworkID, t.ID) }

// HasEnded reports whether a task of a service has ended.
func HasEnded(t services.Task) bool {
	return output.IsTerminalState(v1.TaskState(v1.TaskState_value[t.State]))
}

// ReplicaName returns how the user names one replica, such as "web.2".
func ReplicaName(service string, t services.Task) string { return service + "." + strconv.Itoa(t.Slot) }

// Catalog finds the projects and services that the user names.
type Catalog struct {
	Projects []services.Project
	Local    func() string // returns the name of the project in the current directory, or ""
	// onlyLocal is set if the user has chosen that project with a flag. A service of another one then needs its full name.
	onlyLocal bool
	NoTeam    bool // the projects are those of all teams, because the user has no current team
}

// LoadCatalog reads the projects and services in a scope from the leader.
func LoadCatalog(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, scope services.Scope) (*Catalog, error) {
	status, err := op.Services().Status(ctx, scope)
	if err != nil {
		return nil, err
	}
	return newCatalog(ctx, d, status), nil
}

func newCatalog(ctx context.Context, d cmdutil.Deps, status *services.Status) *Catalog {
	return &Catalog{
		Projects: status.Projects, Local: func() string { return LocalProject(ctx, d) },
		onlyLocal: d.Project.NamesProject(), NoTeam: status.NoTeam,
	}
}

// lookUpTasks limits the tasks of each service that LookUpTaskOrService fetches, to keep the answer below 100 kB. It must
// exceed maxLogReplicas.
const lookUpTasks = 50

// MayLackTasks reports whether lookUpTasks may have cut the tasks of a selected service.
func (s Selection) MayLackTasks() bool {
	return slices.ContainsFunc(s.All(), func(service services.Service) bool { return len(service.Tasks) >= lookUpTasks })
}

// WithAllTasks reads the selected services again, with the tasks of all their replicas.
func (s Selection) WithAllTasks(ctx context.Context, op *cmdutil.Operator) (Selection, error) {
	status, err := op.Services().Status(ctx, s.Scope())
	if err != nil {
		return s, err
	}
	again, err := (&Catalog{Projects: status.Projects}).Find(s.Project.Name + "/" + s.Scope().Service)
	again.Slot = s.Slot
	return again, err
}

// LocalProject returns the name of the project whose Compose file is in the current directory, or "". Flags before the
// command may choose another one.
func LocalProject(ctx context.Context, d cmdutil.Deps) string {
	o, err := d.ComposeOptions(compose.Options{})
	if err != nil || o.Name != "" {
		return o.Name
	}
	o.Stdin = strings.NewReader("") // a command may ask more than once, and stdin may be for a task
	return compose.ProjectName(ctx, o)
}

// Find returns the project or service that ref names: PROJECT/SERVICE, SERVICE or PROJECT, in this order. A
// service may be followed by the number of a replica. "PROJECT/" is always a project, and "" is the local one.
//
// Errors: ErrUnknown.
func (c *Catalog) Find(ref string) (Selection, error) {
	if ref == "" {
		if ref = c.Local() + "/"; ref == "/" {
			return Selection{}, failure.Invalid.Errorf("no Compose file in this directory; name a project: `mezzo services` lists them")
		}
	}
	var all, found, projects []Selection
	for i := range c.Projects {
		whole := Selection{Project: &c.Projects[i], Slot: -1}
		all = append(all, whole)
		if strings.TrimSuffix(ref, "/") == whole.Project.Name {
			projects = append(projects, whole)
		}
		for j := range whole.Project.Services {
			s := Selection{Project: whole.Project, Service: &whole.Project.Services[j], Slot: -1}
			all = append(all, s)
			if s.match(strings.TrimPrefix(ref, s.Project.Name+"/")) {
				found = append(found, s)
			}
		}
	}
	if c.onlyLocal && !strings.Contains(ref, "/") {
		local := c.Local()
		found = slices.DeleteFunc(found, func(s Selection) bool { return s.Project.Name != local })
	}
	if len(found) > 1 {
		local := c.Local()
		if here := slices.DeleteFunc(slices.Clone(found), func(s Selection) bool { return s.Project.Name != local }); len(here) > 0 {
			found = here
		}
	}
	if len(found) == 0 {
		found = projects
	}
	names := func(s Selection) (id, name string) { return s.String(), s.Scope().Service }
	switch {
	case len(found) == 0 && strings.HasSuffix(ref, "/"):
		return Selection{}, NotUpError(ref[:len(ref)-1])
	case len(found) == 0:
		return Selection{}, unknownRefError("service", ref, "`mezzo services`", all, names)
	case c.NoTeam || len(found) > 1 && found[0].String() == found[1].String():
		return Selection{}, NoTeamError(ref)
	}
	return AtMostOne("service", ref, found, names)
}

// NotUpError returns the ErrUnknown for a project that the current team lacks, or an errs.Invalid for a PROJECT/SERVICE in its place.
func NotUpError(project string) error {
	if name, _, isService := strings.Cut(project, "/"); isService && name != "" {
		return failure.Invalid.Errorf("name only the project %s here; `mezzo describe %s` shows one service",
			output.ShellWord(name), output.ShellWord(project))
	}
	return &unknownError{fmt.Sprintf("project %s is not up; `mezzo services` lists those that are", project)}
}

// NoTeamError returns the ErrUnknown for a name of a user who has no current team. AcrossTeams then finds the name.
func NoTeamError(name string) error {
	return &unknownError{fmt.Sprintf("choose the team of %s with --team", output.ShellWord(name))}
}

// match reports whether name is that of s's service or of one of its replicas, and then sets s.slot.
func (s *Selection) match(name string) bool {
	number, ok := strings.CutPrefix(name, s.Service.Name+".")
	if slot, err := strconv.Atoi(number); ok && err == nil && slot >= 0 {
		s.Slot = slot
		return true
	}
	return name == s.Service.Name
}

// FindWhole is like find, for a command that can't act on a single replica.
func (c *Catalog) FindWhole(ref string) (Selection, error) {
	s, err := c.Find(ref)
	if err == nil && s.Slot >= 0 {
		return s, failure.Invalid.Errorf("%s is one replica; name its service, %s, or end its task with `mezzo kill`", ref, s)
	}
	return s, err
}

// FindService is like FindWhole, for a command that can't act on a whole project.
func (c *Catalog) FindService(ref string) (Selection, error) {
	s, err := c.FindWhole(ref)
	if err == nil && s.Service == nil {
		return s, failure.Invalid.Errorf("%s is a project; name one of its services: `mezzo services %s` lists them", s, s)
	}
	return s, err
}

// LookUpTaskOrService is LookUp for a command that takes a service too. It also returns the user's service or project that
// ref means, or nil if ref is meant as a task. A service has at most lookUpTasks tasks, of the replicas that ref names.
//
// If ref names both a service and a task of the user, it means the task. If the task is another owner's, the lookup fails,
// except for PROJECT/SERVICE: no tenant can take that name away from the service.
func LookUpTaskOrService(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref string, includeEnded bool,
) (*views.Lookup, *Selection, error) {
	l, err := lookUpTask(ctx, op, ref, includeEnded)
	if err != nil || ref == "" || isFullID(ref) {
		return l, nil, err
	}
	limited, isID := ctx, l.Task != nil && l.Task.ID == ref
	if isID { // don't let the user wait for long for services that are probably not meant
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, liveness.Suspect)
		defer cancel()
	}
	asTask := func() (*views.Lookup, *Selection, error) {
		l, err := preferJob(ctx, op, l, ref, includeEnded)
		return l, nil, err
	}
	var s Selection
	for _, scope := range scopesOf(ref) {
		var status *services.Status
		if status, err = op.Services().StatusWith(limited, scope.Scope, scope.slot, lookUpTasks); err != nil {
			return l, nil, withoutServices(l, ref, err)
		}
		if s, err = newCatalog(limited, d, status).Find(ref); !errors.Is(err, ErrUnknown) {
			break
		}
	}
	switch {
	case isProjectRef(ref):
	case errors.Is(err, ErrUnknown):
		return asTask()
	case l.Rival != nil && !strings.Contains(ref, "/"):
		return nil, nil, failure.Invalid.Errorf("%q names both your service and a task of %s: use PROJECT/SERVICE for the service, "+
			"or %s for the task", ref, output.OneLine(teams.Describe(l.Rival.Principal)), output.ShellWord(l.Rival.FullID()))
	case l.OwnNamesake:
		return asTask()
	}
	return l, &s, err
}

// scopesOf returns the scopes in which catalog.find may find ref, in the order of its rules. So a command reads only the
// service that it needs.
func scopesOf(ref string) (all []slotScope) {
	project, name, hasProject := strings.Cut(ref, "/")
	if !hasProject {
		project, name = "", ref
	}
	all = append(all, slotScope{services.Scope{Project: project, Service: name}, -1})
	if i := strings.LastIndexByte(name, '.'); i > 0 {
		if slot, err := strconv.Atoi(name[i+1:]); err == nil && slot >= 0 {
			all = append(all, slotScope{services.Scope{Project: project, Service: name[:i]}, slot})
		}
	}
	if !hasProject {
		all = append(all, slotScope{services.Scope{Project: ref}, -1})
	}
	return all
}

// slotScope is a scope with one replica of its service, or with all if slot is -1.
type slotScope struct {
	services.Scope
	slot int
}

// withoutServices decides what becomes of a lookup whose request for the user's services has failed with err. It returns nil
// only if ref can't be meant as a service: the user may have none, or ref is the ID of the user's own task. The name of any
// task, and the ID of another owner's, could be the name of a service.
func withoutServices(l *views.Lookup, ref string, err error) error {
	switch isID := l.Task != nil && l.Task.ID == ref; {
	case isProjectRef(ref):
		return err
	case client.StatusOf(err) == http.StatusForbidden || isID && l.Own:
		return nil
	case l.Task != nil:
		return fmt.Errorf("can't check whether %q is one of your services: %w; for the task of %s, use %s",
			ref, err, output.OneLine(teams.Describe(l.Task.Principal)), output.ShellWord(l.Task.FullID()))
	}
	return fmt.Errorf("can't check whether %q is one of your services: %w", ref, err)
}

func isProjectRef(ref string) bool { return strings.HasSuffix(ref, "/") }

// ServiceNames is the completer for services and projects.
func ServiceNames(ctx context.Context, op *cmdutil.Operator, _ string) (names []cobra.Completion, err error) {
	status, err := op.Services().StatusWith(ctx, services.Scope{}, -1, 1) // it needs no tasks
	if err != nil {
		return nil, err
	}
	for _, p := range status.Projects {
		for _, s := range p.Services {
			names = append(names, cobra.CompletionWithDesc(p.Name+"/"+s.Name, string(s.State)))
		}
	}
	return names, nil
}

// CurrentSpec returns the current version of a service.
func CurrentSpec(ctx context.Context, op *cmdutil.Operator, scope services.Scope) (*spec.Service, error) {
	list, err := op.Services().Versions(ctx, scope)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.Versions, func(v services.Version) bool { return v.Current })
	if i < 0 {
		return nil, failure.NotFound.Errorf("%s/%s is not up; `mezzo services` lists the services", scope.Project, scope.Service)
	}
	return &list.Versions[i].Spec, nil
}
