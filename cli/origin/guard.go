package origin

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"mezzo/api/mezzo/services"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/internal/sorted"
)

// This file keeps a command from changing somebody else's project only because the local Compose file gives its project the same name.

// Flag answers the question about a project's origin. --yes does not, because pipelines pass that flag for other reasons.
const Flag = "--same-project"

// Prompt is that question at a terminal.
const Prompt = "Is this directory's project the same one?"

// AddFlag adds Flag to a command, and returns its value.
func AddFlag(f *pflag.FlagSet) *bool {
	return f.Bool(strings.TrimPrefix(Flag, "--"), false, "go on although the project was deployed from a directory that may be unrelated")
}

// Confirm asks the question of DoubtOfCommand, if there is one. It is for a command that has no dry run, and deletes no data.
func Confirm(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, load compose.Options, project string) error {
	problem, err := DoubtOfCommand(ctx, op, load, project, false /* deletes */)
	if err != nil || problem == "" {
		return err
	}
	return cmdutil.Confirm(ctx, d, problem, Prompt, Flag)
}

// DoubtOfCommand is Doubt for a command that changes a project, but deploys no file. It returns "" if the local Compose file describes
// another project, or if the user has chosen the project with -p. deletes is set if the command deletes data.
func DoubtOfCommand(ctx context.Context, op *cmdutil.Operator, load compose.Options, project string, deletes bool) (string, error) {
	if load.Name != "" {
		return "", nil
	}
	name, place := compose.Locate(ctx, load)
	if name != project {
		return "", nil
	}
	list, err := op.Services().Volumes(ctx, services.Scope{Project: project})
	if err != nil {
		return "", err
	}
	local := directory{origin: Of(ctx, place.Dir), project: project, named: place.Named, deletes: deletes}
	return local.doubt(ctx, op, list, func() (*compose.Result, map[string]string) {
		if file, err := op.LoadProject(ctx, load); err == nil && file.Count(compose.Refused) == 0 {
			return file, programsOf(file)
		}
		programs := map[string]string{} // These commands need no valid file.
		for _, service := range compose.ServiceNames(ctx, load) {
			programs[service] = ""
		}
		return nil, programs
	})
}

// Doubt says why a file, which lies at here, may be another application than the project that it would deploy. It returns "" if there
// is no reason to think so. list has the project's volumes and origins.
func Doubt(ctx context.Context, op *cmdutil.Operator, file *compose.Result, here services.Origin, list *services.Volumes) (string, error) {
	local := directory{origin: here, project: file.Project.Name, named: file.Place.Named}
	return local.doubt(ctx, op, list, func() (*compose.Result, map[string]string) { return file, programsOf(file) })
}

// directory is where a command has found its Compose file.
type directory struct {
	origin  services.Origin
	project string
	named   bool // as in compose.Place
	deletes bool // the command deletes data, so it is not enough that the user has deployed the project before
}

// doubt implements Doubt. read returns the file, if it is valid, and its programsOf. It is called only if Git can't decide.
func (l directory) doubt(
	ctx context.Context, op *cmdutil.Operator, list *services.Volumes, read func() (*compose.Result, map[string]string),
) (string, error) {
	verdict, there := Judge(l.origin, l.named, list.Origins)
	problem := func(why string) string {
		return output.OneLine(fmt.Sprintf("project %s comes from %s, and %s. Another application needs a name of its own, "+
			"with `name: NAME` at the top of its file", l.project, Describe(there), why))
	}
	switch verdict {
	case Same:
		return "", nil
	case Other:
		return problem("this directory seems to have another application"), nil
	case Unsure, Likely:
	}
	status, err := op.Services().Status(ctx, services.Scope{Project: l.project})
	if err != nil {
		return "", err
	}
	isOwn, err := hasDeployed(ctx, op, l.project, l.origin.Host == there.Host)
	if err != nil {
		return "", err
	}
	file, programs := read()
	why := l.judgeServices(programs, servicesOf(l.project, status.Projects, list.Volumes), verdict == Likely, isOwn)
	switch {
	case why != "" || verdict == Likely || isOwn: // Otherwise only names speak for this directory so far.
	case len(status.Projects) == 0 && l.origin.Host != there.Host:
		why = "nothing shows that its data belongs to the application in this directory"
	case file != nil:
		why, err = compareSpecs(ctx, op, file, status.Projects)
	}
	if why == "" {
		return "", err
	}
	return problem(why), nil
}

// judgeServices says why the directory's file may be another application than the deployed one, or returns "". Both maps are as from
// programsOf. isClone is set if the directory is probably a clone of the project's repository, and isOwn if the user has deployed the
// project before.
//
// Without Git, a colleague's copy looks like any other directory. It passes if it has all of the project's services, and if there is a
// second sign, such as the project's name in the file. With two such signs, it may also have dropped services, as a pipeline does.
func (l directory) judgeServices(inFile, deployed map[string]string, isClone, isOwn bool) string {
	lacking, isChosen := lackedBy(inFile, deployed), l.named || isClone && !l.deletes
	switch {
	case isChosen && isOwn && len(inFile) > 0 && len(lackedBy(deployed, inFile)) == 0:
		return ""
	case len(lacking) > 0:
		return "the file in this directory has no service like its " + output.Abridged(lacking, 5)
	case isChosen || isOwn && !l.deletes:
		return ""
	}
	return "nothing shows that this directory has the same application"
}

// hasDeployed reports whether the user has made one of a project's releases. An unsecured cluster knows no users, so there the user
// must be on the machine from which the project came.
func hasDeployed(ctx context.Context, op *cmdutil.Operator, project string, sameHost bool) (bool, error) {
	me, err := op.Identity(ctx)
	if err != nil {
		return false, err
	}
	name := cmp.Or(me.Principal, me.LocalUser)
	if name == "" {
		return sameHost, nil
	}
	list, err := op.Services().Releases(ctx, services.Scope{Project: project})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(list.Releases, func(r services.Release) bool { return r.User == name }), nil
}

// programsOf returns the program of each service of a file, such as "postgres". It is "" if the file does not tell.
func programsOf(file *compose.Result) map[string]string {
	programs := map[string]string{}
	for _, s := range file.Project.Services {
		programs[s.Name] = programOf(s.Task.Image.Name)
	}
	for _, b := range file.Builds {
		programs[b.Service] = ""
	}
	for _, name := range file.Inactive {
		programs[name] = ""
	}
	return programs
}

// programOf returns the name of an image without its registry, its tag and its digest.
func programOf(image string) string {
	name := path.Base(image)
	return name[:strings.IndexAny(name+":", ":@")]
}

// servicesOf is programsOf for a deployed project. Of a project that was removed, it knows only the services whose data is left.
func servicesOf(project string, running []services.Project, volumes []services.Volume) map[string]string {
	programs := map[string]string{}
	for _, p := range running {
		for _, s := range p.Services {
			programs[s.Name] = programOf(s.Image)
		}
	}
	if len(programs) > 0 {
		return programs
	}
	for _, v := range volumes {
		for _, c := range v.Claims {
			if c.Project == project {
				programs[c.Service] = ""
			}
		}
	}
	return programs
}

// lackedBy returns the sorted services of wanted that has lacks, or for which it has another program.
func lackedBy(has, wanted map[string]string) []string {
	return slices.DeleteFunc(sorted.Keys(wanted), func(name string) bool {
		program, found := has[name]
		return found && (program == "" || wanted[name] == "" || program == wanted[name])
	})
}
