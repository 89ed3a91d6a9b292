package resolve

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/registrylogin"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/mezzo/views"
	"mezzo/api/mezzo/webhooks"
	"mezzo/cli/internal/cmdutil"
)

// This file finds the teams that have a name. The masters answer each request only with what the user may see.

// Kind is a kind of name that each team has for itself.
type Kind struct {
	noun string // for messages; empty if the name can mean several kinds of objects
	// finders are asked in order, until one finds a team. So a project that is up comes before the remains of a removed one.
	finders []finder
}

type finder func(ctx context.Context, op *cmdutil.Operator, n Name) (services.Owners, error)

// The kinds of names.
var (
	Project = &Kind{"project", []finder{named(func(n Name) services.Names { return services.Names{Project: n.project()} })}}
	// ProjectData also finds a removed project that has left volumes.
	ProjectData = &Kind{"project", []finder{projectOrData}}
	// ProjectVariables also finds a project that has only variables so far.
	ProjectVariables = &Kind{"project", []finder{projectOrData, withVariables}}
	// Service is a service or a project, as for Catalog.Find.
	Service = &Kind{"", []finder{named(Name.asService)}}
	// ServiceHistory also finds a removed service or project that has events.
	ServiceHistory = &Kind{"", []finder{named(Name.asService), withEvents}}
	// AnyJob is a one-off job, or a job of a project.
	AnyJob = &Kind{"", []finder{named(Name.asJob)}}
	// Workload is a service, a project, a job or a task, as for LookUpTaskOrService.
	Workload = &Kind{"", []finder{named(Name.asJob), withTask}}
	// SiteOrService is a host name, or what has one.
	SiteOrService = &Kind{"", []finder{named(Name.asSite)}}
	Site          = &Kind{"host name", []finder{named(func(n Name) services.Names { return services.Names{Site: n.Text} })}}
	Volume        = &Kind{"volume", []finder{named(func(n Name) services.Names { return services.Names{Volume: n.Text} })}}
	Secret        = &Kind{"secret", []finder{withSecret}}
	RegistryLogin = &Kind{"credentials for", []finder{withRegistryLogin}}
	Upload        = &Kind{"upload", []finder{withUpload}}
	Webhook       = &Kind{"webhook", []finder{withWebhook}}
)

func (n Name) project() string { return strings.TrimSuffix(n.Text, "/") }

func (n Name) asService() services.Names {
	names := services.Names{Project: n.project(), Service: n.Text}
	if n.Within != "" && !strings.Contains(n.Text, "/") {
		names.Service = n.Within + "/" + n.Text
	}
	return names
}

func (n Name) asJob() services.Names {
	names := n.asService()
	names.Job = n.Text
	return names
}

func (n Name) asSite() services.Names {
	names := n.asService()
	names.Site = n.Text
	return names
}

// ownersOf returns the teams that have a name. It leaves out what the user may not list, and what a master of an earlier release
// can't search.
func ownersOf(ctx context.Context, op *cmdutil.Operator, n Name) (all services.Owners, _ error) {
	for _, find := range n.Kind.finders {
		found, err := find(ctx, op, n)
		if err != nil && !errors.Is(err, errs.Forbidden) && !errors.Is(err, errs.NotFound) {
			return all, err
		}
		all.UnknownTeams = append(all.UnknownTeams, found.UnknownTeams...)
		found.Teams = slices.DeleteFunc(found.Teams, func(team string) bool { return teams.CheckName(team) != nil }) // as of a framework
		if all.Teams = slices.Compact(slices.Sorted(slices.Values(found.Teams))); len(all.Teams) > 0 {
			break
		}
	}
	return all, nil
}

// named returns a finder that asks the orchestrator.
func named(names func(Name) services.Names) finder {
	return func(ctx context.Context, op *cmdutil.Operator, n Name) (services.Owners, error) {
		found, err := op.Services().Owners(ctx, names(n))
		return *cmp.Or(found, &services.Owners{}), err
	}
}

var projectOrData = named(func(n Name) services.Names { return services.Names{Project: n.project(), Data: n.project()} })

func withTask(ctx context.Context, op *cmdutil.Operator, n Name) (found services.Owners, err error) {
	l, err := cmdutil.View[views.Lookup](ctx, op, "lookup", url.Values{"ref": {n.Text}})
	if err == nil && l.Total == 0 {
		l, err = cmdutil.View[views.Lookup](ctx, op, "lookup", url.Values{"ref": {n.Text}, "archive": {"true"}})
	}
	if err != nil {
		return found, err
	}
	if l.Task != nil {
		found.Teams = []string{l.Task.Team}
	}
	for _, t := range l.Matches {
		found.Teams = append(found.Teams, t.Team)
	}
	return found, nil
}

func withEvents(ctx context.Context, op *cmdutil.Operator, n Name) (found services.Owners, err error) {
	scope := services.Scope{Team: services.AllTeams}
	scope.Project, scope.Service, _ = strings.Cut(n.Text, "/")
	changes, err := op.Services().Changes(ctx, scope, services.MaxLastEvents)
	for _, e := range cmp.Or(changes, &services.Events{}).Events {
		if e.Project == scope.Project {
			found.Teams = append(found.Teams, e.Team)
		}
	}
	return found, err
}

func withSecret(ctx context.Context, op *cmdutil.Operator, n Name) (services.Owners, error) {
	return withSecretThat(ctx, op, func(name string) bool { return name == n.Text })
}

func withRegistryLogin(ctx context.Context, op *cmdutil.Operator, n Name) (services.Owners, error) {
	registry, err := registrylogin.Parse(n.Text)
	if err != nil {
		return services.Owners{}, err
	}
	return withSecret(ctx, op, Name{Text: registrylogin.SecretName(registry)})
}

func withVariables(ctx context.Context, op *cmdutil.Operator, n Name) (services.Owners, error) {
	return withSecretThat(ctx, op, func(name string) bool {
		project, _, isVariable := spec.ParseVariableSecret(name)
		return isVariable && project == n.project()
	})
}

func withSecretThat(ctx context.Context, op *cmdutil.Operator, matches func(name string) bool) (found services.Owners, err error) {
	resp, err := op.Get(ctx, master.Call_GET_SECRETS)
	for _, s := range resp.GetGetSecrets().GetSecrets() {
		if matches(s.GetName()) {
			found.Teams = append(found.Teams, teams.Of(s.GetPrincipal()))
		}
	}
	return found, err
}

func withUpload(ctx context.Context, op *cmdutil.Operator, n Name) (found services.Owners, err error) {
	image, err := uploads.ParseImage(n.Text)
	if err != nil {
		return found, err
	}
	list, err := op.Uploads().List(ctx)
	if err != nil {
		return found, err
	}
	for _, u := range list.Uploads {
		isVersion := u.Tag == image.Tag
		if image.Digest != "" {
			isVersion = string(u.Digest) == string(image.Digest)
		}
		if u.Name == image.Name && isVersion {
			found.Teams = append(found.Teams, teams.Of(u.Owner))
		}
	}
	return found, nil
}

func withWebhook(ctx context.Context, op *cmdutil.Operator, n Name) (found services.Owners, err error) {
	var all accounts.Teams
	err = op.Exchange(ctx, "/teams", nil, &all)
	found.Teams = make([]string, len(all.Teams))
	cmdutil.InParallel(len(all.Teams), func(i int) {
		list, _ := op.Client.Webhooks(ctx, all.Teams[i].Name) // the user may not see each team's
		if slices.ContainsFunc(list.Webhooks, func(h webhooks.Webhook) bool { return h.Name == n.Text }) {
			found.Teams[i] = all.Teams[i].Name
		}
	})
	return found, err
}
