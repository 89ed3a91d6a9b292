package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/services"
	"mezzo/cli/compose"
	"mezzo/client"
	"mezzo/internal/liveness"
)

const (
	missingService = "SERVICE: `mezzo services` lists them"
	serviceNaming  = `SERVICE is the name of a service, or PROJECT/SERVICE. If several projects have the name,
the one whose Compose file is in the current directory is meant.`
)

func (o *operator) services() *client.Services { return o.client.Services() }

// addScopeFlags adds the flags that select the owner of projects, and returns where their values go.
func addScopeFlags(cmd *cobra.Command) *services.Scope {
	scope := &services.Scope{}
	cmd.Flags().StringVar(&scope.Role, "role", "", "`role` whose resources the project uses (default: its present one, or *)")
	cmd.Flags().StringVar(&scope.Principal, "principal", "", "`principal` that owns the project (default: you)")
	return scope
}

// selection is a project, or one of its services.
type selection struct {
	project *services.Project
	service *services.Service // nil for the whole project
	slot    int               // the replica that the user named, as in web.2; -1 for all
}

func (s selection) scope() services.Scope {
	scope := services.Scope{Principal: s.project.Principal, Role: s.project.Role, Project: s.project.Name}
	if s.service != nil {
		scope.Service = s.service.Name
	}
	return scope
}

// String returns "PROJECT" or "PROJECT/SERVICE". The second is also the name of the service's tasks.
func (s selection) String() string {
	if s.service == nil {
		return s.project.Name
	}
	return s.project.Name + "/" + s.service.Name
}

// all returns the selected services.
func (s selection) all() []services.Service {
	if s.service == nil {
		return s.project.Services
	}
	return []services.Service{*s.service}
}

// tasks returns the selected tasks of one of the selected services that have ended, or those that have not.
func (s selection) tasks(service services.Service, ended bool) []services.Task {
	return slices.DeleteFunc(slices.Clone(service.Tasks), func(t services.Task) bool {
		return s.slot >= 0 && t.Slot != s.slot || hasEnded(t) != ended
	})
}

// fullID returns the full ID of a task of the selected project.
func (s selection) fullID(t services.Task) string { return fullID(s.project.FrameworkID, t.ID) }

func hasEnded(t services.Task) bool { return isTerminal(v1.TaskState(v1.TaskState_value[t.State])) }

// replicaName returns how the user names one replica, such as "web.2".
func replicaName(service string, t services.Task) string { return service + "." + strconv.Itoa(t.Slot) }

// catalog finds the projects and services that the user names.
type catalog struct {
	projects []services.Project
	local    func() string // returns the name of the project in the current directory, or ""
}

func loadCatalog(ctx context.Context, d Deps, op *operator, scope services.Scope) (*catalog, error) {
	status, err := op.services().Status(ctx, scope)
	if err != nil {
		return nil, err
	}
	return &catalog{projects: status.Projects, local: func() string { return localProject(ctx, d) }}, nil
}

// localProject returns the name of the project whose Compose file is in the current directory, or "".
func localProject(ctx context.Context, d Deps) string {
	dir, err := os.Getwd()
	if err != nil {
		return ""
	}
	return compose.ProjectName(ctx, compose.Options{Dir: dir, Environ: d.Environ, Stdin: strings.NewReader("")})
}

// find returns the project or service that ref names: PROJECT/SERVICE, SERVICE or PROJECT, in this order. A
// service may be followed by the number of a replica. "PROJECT/" is always a project, and "" is the local one.
//
// Errors: errUnknown.
func (c *catalog) find(ref string) (selection, error) {
	if ref == "" {
		if ref = c.local() + "/"; ref == "/" {
			return selection{}, errors.New("no Compose file in this directory; name a project: `mezzo services` lists them")
		}
	}
	var all, found, projects []selection
	for i := range c.projects {
		whole := selection{project: &c.projects[i], slot: -1}
		all = append(all, whole)
		if strings.TrimSuffix(ref, "/") == whole.project.Name {
			projects = append(projects, whole)
		}
		for j := range whole.project.Services {
			s := selection{project: whole.project, service: &whole.project.Services[j], slot: -1}
			all = append(all, s)
			if s.match(strings.TrimPrefix(ref, s.project.Name+"/")) {
				found = append(found, s)
			}
		}
	}
	if len(found) > 1 {
		local := c.local()
		if here := slices.DeleteFunc(slices.Clone(found), func(s selection) bool { return s.project.Name != local }); len(here) > 0 {
			found = here
		}
	}
	if len(found) == 0 {
		found = projects
	}
	names := func(s selection) (id, name string) { return s.String(), s.scope().Service }
	switch {
	case len(found) == 0 && strings.HasSuffix(ref, "/"):
		return selection{}, &unknownError{fmt.Sprintf("project %s is not up; `mezzo services` lists those that are", ref[:len(ref)-1])}
	case len(found) == 0:
		return selection{}, unknownRefError("service", ref, "`mezzo services`", all, names)
	case len(found) > 1 && found[0].String() == found[1].String():
		return selection{}, fmt.Errorf("%s exists in the roles %s and %s; choose one with --role",
			found[0], found[0].project.Role, found[1].project.Role)
	}
	return atMostOne("service", ref, found, names)
}

// match reports whether name is that of s's service or of one of its replicas, and then sets s.slot.
func (s *selection) match(name string) bool {
	number, ok := strings.CutPrefix(name, s.service.Name+".")
	if slot, err := strconv.Atoi(number); ok && err == nil && slot >= 0 {
		s.slot = slot
		return true
	}
	return name == s.service.Name
}

// findWhole is like find, for a command that can't act on a single replica.
func (c *catalog) findWhole(ref string) (selection, error) {
	s, err := c.find(ref)
	if err == nil && s.slot >= 0 {
		return s, fmt.Errorf("%s is one replica; name its service, %s, or end its task with `mezzo kill`", ref, s)
	}
	return s, err
}

// findService is like findWhole, for a command that can't act on a whole project.
func (c *catalog) findService(ref string) (selection, error) {
	s, err := c.findWhole(ref)
	if err == nil && s.service == nil {
		return s, fmt.Errorf("%s is a project; name one of its services: `mezzo services %s` lists them", s, s)
	}
	return s, err
}

// labelSlot is the label with the number of a service's replica. Other tasks don't have it.
const labelSlot = "mezzo.slot"

func labelOf(x *v1.Task, key string) string {
	for _, l := range x.GetLabels().GetLabels() {
		if l.GetKey() == key {
			return l.GetValue()
		}
	}
	return ""
}

// loadTaskOrService is like loadTasksFor, for a ref that may name a service too; see asService.
func loadTaskOrService(ctx context.Context, d Deps, op *operator, ref string, includeEnded bool) (*snapshot, *selection, error) {
	t, _, err := loadTasks(ctx, op)
	if err != nil {
		return nil, nil, err
	}
	s, err := asService(ctx, d, op, t, ref)
	if err == nil && s == nil && len(t.recovered) > 0 {
		t, err = loadTasksFor(ctx, op, includeEnded, ref)
	}
	return t, s, err
}

// asService lets a command for tasks take a service too. It returns nil if ref means a task; see taskOrService.
func asService(ctx context.Context, d Deps, op *operator, t *snapshot, ref string) (*selection, error) {
	c, err := t.ownServices(ctx, d, op, ref)
	if err != nil {
		return nil, err
	}
	return t.taskOrService(c, ref)
}

// ownServices returns the catalog of the user's services, for a command that has to look up refs. It is empty if the
// user may not see them. While services don't answer, only full IDs and the IDs of the user's
// own tasks work: the ID of another principal's task could be the name of a service.
func (t *snapshot) ownServices(ctx context.Context, d Deps, op *operator, refs ...string) (*catalog, error) {
	refs = slices.DeleteFunc(slices.Clone(refs), isFullID)
	if len(refs) == 0 {
		return &catalog{}, nil
	}
	byID := map[string]*v1.Task{}
	for _, x := range slices.Concat(t.ended, t.waiting, t.active) {
		byID[x.GetTaskId().GetValue()] = x
	}
	limited := ctx
	onlyIDs := !slices.ContainsFunc(refs, func(ref string) bool { return byID[ref] == nil })
	if onlyIDs {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, liveness.Suspect)
		defer cancel()
	}
	c, err := loadCatalog(limited, d, op, services.Scope{})
	switch {
	case err == nil || slices.ContainsFunc(refs, isProjectRef):
		return c, err
	case !isTransient(err) && limited.Err() == nil:
		return &catalog{}, nil
	case !onlyIDs:
		return nil, err
	}
	for _, ref := range refs {
		if x := byID[ref]; !t.isOwn(ctx, op, x) {
			return nil, fmt.Errorf("can't check whether %q is one of your services: %w; for the task of %q, use %s",
				ref, err, t.principalOf(x), shellWord(fullIDOf(x)))
		}
	}
	return &catalog{}, nil
}

func isProjectRef(ref string) bool { return strings.HasSuffix(ref, "/") }

// taskOrService returns the service or project in c that ref means, or nil if ref is to be looked up among the tasks.
//
// If ref names both a service and a task of the user, it means the task. If the task is another principal's, taskOrService
// fails (see taskref.go), except for PROJECT/SERVICE: no tenant can take that name away from the service.
func (t *snapshot) taskOrService(c *catalog, ref string) (*selection, error) {
	if ref == "" || isFullID(ref) {
		return nil, nil
	}
	s, err := c.find(ref)
	if isProjectRef(ref) {
		return &s, err
	}
	if errors.Is(err, errUnknown) {
		return nil, nil
	}
	user, isTask := c.projects[0].Principal, false
	for _, x := range t.all() {
		id, ended := x.GetTaskId().GetValue(), isTerminal(x.GetState())
		switch {
		case id != ref && (x.GetName() != ref || ended || labelOf(x, labelSlot) != ""):
		case t.principalOf(x) == user:
			isTask = true
		case !ended && !strings.Contains(ref, "/"):
			return nil, fmt.Errorf("%q names both your service and a task of %q: use PROJECT/SERVICE for the service, or %s for the task",
				ref, t.principalOf(x), shellWord(fullIDOf(x)))
		}
	}
	if isTask {
		return nil, nil
	}
	return &s, err
}

// serviceNames is the completer for services and projects.
func serviceNames(ctx context.Context, op *operator) (names []cobra.Completion, err error) {
	status, err := op.services().Status(ctx, services.Scope{})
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
