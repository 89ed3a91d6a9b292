package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/cli/compose"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/task"
)

// This file says which arguments of which commands are names within a team, so that resolve.AcrossTeams finds them in other teams.

// call is a command line.
type call struct {
	d    Deps
	cmd  *cobra.Command
	args []string
}

// rule returns what a command line does with which names.
type rule func(call) resolve.Use

// nameRules has the commands that take the name of something that a team has already. A read falls back to another team, and a change
// never does. Whatever enters a container, or opens a connection to it, counts as a change.
var nameRules = map[string]rule{
	"services":           reads(each(resolve.Project)),
	"services events":    reads(each(resolve.ServiceHistory)),
	"releases":           reads(orLocal(resolve.Project, each(resolve.Project))),
	"ps":                 reads(orLocal(resolve.Project, each(resolve.Service))),
	"describe":           reads(described),
	"logs":               reads(orLocal(resolve.Project, logged)),
	"frameworks explain": reads(first(resolve.Workload)),
	"attach":             reads(each(resolve.Workload)),

	"restart":            changes(orLocal(resolve.Project, each(resolve.Service))),
	"rollback":           changes(orLocal(resolve.Project, each(resolve.Service))),
	"start":              changes(orLocal(resolve.Project, each(resolve.Service))),
	"stop":               changes(orLocal(resolve.Project, each(resolve.Workload))),
	"services retry":     changes(orLocal(resolve.Project, each(resolve.Service))),
	"services rebalance": changes(orLocal(resolve.Project, each(resolve.Service))),
	"scale":              changes(scaled),
	"down":               changes(removed),
	"kill":               changes(each(resolve.Workload)),
	"port-forward":       changes(first(resolve.Workload)),
	"exec":               withProgram(changes(first(resolve.Workload))),
	"cp":                 copied,

	"queue":         reads(each(resolve.AnyJob)),
	"queue history": reads(each(resolve.AnyJob)),
	"queue wait":    reads(each(resolve.AnyJob)),
	"queue change":  changes(each(resolve.AnyJob)),
	"queue hold":    changes(each(resolve.AnyJob)),
	"queue kill":    changes(each(resolve.AnyJob)),
	"queue release": changes(each(resolve.AnyJob)),
	"queue retry":   changes(each(resolve.AnyJob)),
	"queue run":     changes(each(resolve.Service)),
	"run":           withProgram(changes(neededByRun)),

	"volumes export":           reads(exported),
	"volumes snapshots":        reads(each(resolve.Volume)),
	"volumes snapshots ls":     reads(each(resolve.Volume)),
	"volumes transfers":        reads(each(resolve.Volume)),
	"volumes cancel":           changes(first(resolve.Volume)),
	"volumes move":             changes(first(resolve.Volume)),
	"volumes pin":              changes(each(resolve.Volume)),
	"volumes protect":          changes(each(resolve.Volume)),
	"volumes purge":            changes(each(resolve.Volume)),
	"volumes restore":          changes(first(resolve.Volume)),
	"volumes return":           changes(first(resolve.Volume)),
	"volumes rm":               changes(last(resolve.Volume)),
	"volumes snapshot":         changes(first(resolve.Volume)),
	"volumes snapshots rm":     changes(first(resolve.Volume)),
	"volumes snapshots scan":   changes(first(resolve.Volume)),
	"volumes snapshots verify": changes(first(resolve.Volume)),
	"volumes undelete":         changes(each(resolve.Volume)),
	"volumes use":              changes(last(resolve.Volume)),

	"variables ls":     reads(local(resolve.ProjectVariables)),
	"variables import": changes(local(resolve.ProjectVariables)),
	"variables rm":     changes(local(resolve.ProjectVariables)),
	"variables set":    changes(local(resolve.ProjectVariables)),

	"secret rm":           changes(each(resolve.Secret)),
	"image rm":            changes(each(resolve.Upload)),
	"image registry rm":   changes(first(resolve.RegistryLogin)),
	"sites certificate":   changes(first(resolve.Site)),
	"team webhooks adopt": changes(each(resolve.Webhook)),
	"team webhooks rm":    changes(each(resolve.Webhook)),
	"team webhooks test":  changes(each(resolve.Webhook)),
}

// resolveNames applies nameRules to some top-level commands and those below them, and returns the commands.
func resolveNames(d Deps, commands ...*cobra.Command) []*cobra.Command {
	for _, c := range commands {
		if use := nameRules[c.CommandPath()]; use != nil { // The commands have no root yet.
			resolve.AcrossTeams(d, c, func(cmd *cobra.Command, args []string) resolve.Use {
				if login := cmd.Flags().Lookup("login"); login != nil && login.Changed { // The name is in no team.
					return resolve.Use{}
				}
				return use(call{d, cmd, args})
			})
		}
		resolveNames(d, c.Commands()...)
	}
	return commands
}

// names returns the names in a command line.
type names func(call) []resolve.Name

func reads(of names) rule { return func(c call) resolve.Use { return resolve.Use{Names: of(c)} } }

func changes(of names) rule {
	return func(c call) resolve.Use { return resolve.Use{Names: of(c), Changes: true} }
}

func withProgram(of rule) rule {
	return func(c call) resolve.Use {
		use := of(c)
		use.Program = true
		return use
	}
}

// named returns some arguments as names of a kind.
func (c call) named(kind *resolve.Kind, args ...string) (all []resolve.Name) {
	within := ""
	if c.d.Project.NamesProject() {
		within = c.project()
	}
	for _, arg := range args {
		all = append(all, resolve.Name{Kind: kind, Text: arg, Within: within, Arg: arg})
	}
	return all
}

// project returns the project that the flags or the local Compose file name, or "".
func (c call) project() string {
	var flags compose.Options
	flags.Name, _ = c.cmd.Flags().GetString("project") // most commands have these flags only before their name
	flags.Files, _ = c.cmd.Flags().GetStringArray("file")
	flags.EnvFiles, _ = c.cmd.Flags().GetStringArray("env-file")
	o, _ := c.d.ComposeOptions(flags) // without a directory, there is no file
	o.Stdin = strings.NewReader("")
	return cmp.Or(o.Name, compose.ProjectName(c.cmd.Context(), o))
}

func each(kind *resolve.Kind) names {
	return func(c call) []resolve.Name { return c.named(kind, c.args...) }
}

func first(kind *resolve.Kind) names {
	return func(c call) []resolve.Name { return c.named(kind, c.args[:min(len(c.args), 1)]...) }
}

func last(kind *resolve.Kind) names {
	return func(c call) []resolve.Name { return c.named(kind, c.args[len(c.args)-1]) }
}

func local(kind *resolve.Kind) names {
	return func(c call) []resolve.Name {
		if project := c.project(); project != "" {
			return []resolve.Name{{Kind: kind, Text: project}}
		}
		return nil
	}
}

// orLocal returns the local project for a command line without arguments, and otherwise the names of the arguments.
func orLocal(kind *resolve.Kind, ofArgs names) names {
	return func(c call) []resolve.Name {
		if len(c.args) == 0 {
			return local(kind)(c)
		}
		return ofArgs(c)
	}
}

func (c call) isSet(flag string) bool {
	value, _ := c.cmd.Flags().GetBool(flag)
	return value
}

func described(c call) []resolve.Name {
	kind := resolve.Workload
	if len(c.args) == 2 {
		kind = map[string]*resolve.Kind{"service": resolve.Service, "task": resolve.Workload, "volume": resolve.Volume}[c.args[0]]
	}
	if kind == nil { // Agents and frameworks are in no team.
		return nil
	}
	return last(kind)(c)
}

func logged(c call) []resolve.Name {
	if c.isSet("requests") || c.isSet("errors") {
		return each(resolve.SiteOrService)(c)
	}
	return each(resolve.Workload)(c)
}

func scaled(c call) []resolve.Name {
	if !strings.Contains(strings.Join(c.args, ""), "=") { // mezzo scale web 5
		return first(resolve.Service)(c)
	}
	all := each(resolve.Service)(c)
	for i := range all {
		all[i].Text, _, _ = strings.Cut(all[i].Arg, "=")
	}
	return all
}

func removed(c call) []resolve.Name {
	kind := resolve.Project
	if c.isSet("volumes") {
		kind = resolve.ProjectData
	}
	project, service, _ := strings.Cut(strings.Join(c.args, ""), "/")
	if project = cmp.Or(project, c.project()); service != "" {
		return []resolve.Name{{Kind: resolve.Service, Text: project + "/" + service}}
	}
	return []resolve.Name{{Kind: kind, Text: project}}
}

func copied(c call) resolve.Use {
	from, _ := task.SplitPath(c.args[0])
	to, _ := task.SplitPath(c.args[1])
	return resolve.Use{Names: c.named(resolve.Workload, cmp.Or(to, from)), Changes: to != ""}
}

func exported(c call) []resolve.Name { return c.named(resolve.Volume, c.args[len(c.args)-2]) }

// neededByRun returns the jobs that a new one waits for, and the projects whose networks it joins.
func neededByRun(c call) (all []resolve.Name) {
	after, _ := c.cmd.Flags().GetStringArray("after")
	afterAny, _ := c.cmd.Flags().GetStringArray("after-any")
	for _, job := range slices.Concat(after, afterAny) {
		all = append(all, resolve.Name{Kind: resolve.AnyJob, Text: job})
	}
	networks, _ := c.cmd.Flags().GetStringArray("network")
	for _, network := range networks {
		if project, ok := strings.CutSuffix(network, "_default"); ok {
			all = append(all, resolve.Name{Kind: resolve.Project, Text: project})
		}
	}
	return all
}
