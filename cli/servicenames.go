package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/services"
	"mezzo/api/teams"
	"mezzo/api/views"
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

// selection is a project, or one of its services.
type selection struct {
	project *services.Project
	service *services.Service // nil for the whole project
	slot    int               // the replica that the user named, as in web.2; -1 for all
}

func (s selection) scope() services.Scope {
	scope := services.Scope{Team: s.project.Team, Project: s.project.Name}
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
func (s selection) fullID(t services.Task) string { return views.FullID(s.project.FrameworkID, t.ID) }

func hasEnded(t services.Task) bool { return isTerminal(v1.TaskState(v1.TaskState_value[t.State])) }

// replicaName returns how the user names one replica, such as "web.2".
func replicaName(service string, t services.Task) string { return service + "." + strconv.Itoa(t.Slot) }

// catalog finds the projects and services that the user names.
type catalog struct {
	projects []services.Project
	local    func() string // returns the name of the project in the current directory, or ""
	// onlyLocal is set if the user has chosen that project with a flag. A service of another one then needs its full name.
	onlyLocal bool
}

func loadCatalog(ctx context.Context, d Deps, op *operator, scope services.Scope) (*catalog, error) {
	status, err := op.services().Status(ctx, scope)
	if err != nil {
		return nil, err
	}
	return newCatalog(ctx, d, status), nil
}

func newCatalog(ctx context.Context, d Deps, status *services.Status) *catalog {
	return &catalog{projects: status.Projects, local: func() string { return localProject(ctx, d) }, onlyLocal: d.Project.namesProject()}
}

// lookUpTasks limits the tasks of each service that lookUpTaskOrService fetches, to keep the answer below 100 kB. It must
// exceed maxLogReplicas.
const lookUpTasks = 50

// mayLackTasks reports whether lookUpTasks may have cut the tasks of a selected service.
func (s selection) mayLackTasks() bool {
	return slices.ContainsFunc(s.all(), func(service services.Service) bool { return len(service.Tasks) >= lookUpTasks })
}

// withAllTasks reads the selected services again, with the tasks of all their replicas.
func (s selection) withAllTasks(ctx context.Context, op *operator) (selection, error) {
	status, err := op.services().Status(ctx, s.scope())
	if err != nil {
		return s, err
	}
	again, err := (&catalog{projects: status.Projects}).find(s.project.Name + "/" + s.scope().Service)
	again.slot = s.slot
	return again, err
}

// localProject returns the name of the project whose Compose file is in the current directory, or "". Flags before the
// command may choose another one.
func localProject(ctx context.Context, d Deps) string {
	o, err := d.composeOptions(compose.Options{})
	if err != nil || o.Name != "" {
		return o.Name
	}
	o.Stdin = strings.NewReader("") // a command may ask more than once, and stdin may be for a task
	return compose.ProjectName(ctx, o)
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
	if c.onlyLocal && !strings.Contains(ref, "/") {
		local := c.local()
		found = slices.DeleteFunc(found, func(s selection) bool { return s.project.Name != local })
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
		return selection{}, fmt.Errorf("%s exists in the teams %s and %s; choose one with --team",
			found[0], found[0].project.Team, found[1].project.Team)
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

// lookUpTaskOrService is lookUp for a command that takes a service too. It also returns the user's service or project that
// ref means, or nil if ref is meant as a task. A service has at most lookUpTasks tasks, of the replicas that ref names.
//
// If ref names both a service and a task of the user, it means the task. If the task is another owner's, the lookup fails,
// except for PROJECT/SERVICE: no tenant can take that name away from the service.
func lookUpTaskOrService(ctx context.Context, d Deps, op *operator, ref string, includeEnded bool) (*views.Lookup, *selection, error) {
	l, err := lookUp(ctx, op, ref, includeEnded)
	if err != nil || ref == "" || isFullID(ref) {
		return l, nil, err
	}
	limited, isID := ctx, l.Task != nil && l.Task.ID == ref
	if isID { // don't let the user wait for long for services that are probably not meant
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, liveness.Suspect)
		defer cancel()
	}
	var s selection
	for _, scope := range scopesOf(ref) {
		var status *services.Status
		if status, err = op.services().StatusWith(limited, scope.Scope, scope.slot, lookUpTasks); err != nil {
			return l, nil, withoutServices(l, ref, err)
		}
		if s, err = newCatalog(limited, d, status).find(ref); !errors.Is(err, errUnknown) {
			break
		}
	}
	switch {
	case isProjectRef(ref):
	case errors.Is(err, errUnknown):
		return l, nil, nil
	case l.Rival != nil && !strings.Contains(ref, "/"):
		return nil, nil, fmt.Errorf("%q names both your service and a task of %s: use PROJECT/SERVICE for the service, or %s for the task",
			ref, oneLine(teams.Describe(l.Rival.Principal)), shellWord(l.Rival.FullID()))
	case l.OwnNamesake:
		return l, nil, nil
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
			ref, err, oneLine(teams.Describe(l.Task.Principal)), shellWord(l.Task.FullID()))
	}
	return fmt.Errorf("can't check whether %q is one of your services: %w", ref, err)
}

func isProjectRef(ref string) bool { return strings.HasSuffix(ref, "/") }

// serviceNames is the completer for services and projects.
func serviceNames(ctx context.Context, op *operator, _ string) (names []cobra.Completion, err error) {
	status, err := op.services().StatusWith(ctx, services.Scope{}, -1, 1) // it needs no tasks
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
