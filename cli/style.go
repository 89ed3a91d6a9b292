package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mezzo/cli/internal/cmdutil"
)

// This file gives all commands one style, so that a user can guess them:
//
//   - A noun works in singular and plural. It lists when it stands alone, and with `ls`.
//   - `list` is another name of `ls`, and `remove` and `delete` are other names of `rm`.
//   - Flags are written with dashes, and underscores work too.
//
// A command needs no code for this. TestStyle in cmd/mezzo checks it, and the rules that no code can apply.

// listers names the nouns, with their parents, that have no subcommand `ls` of their own, each with the subcommand that lists.
// That is "" if the noun itself lists.
var listers = map[string]string{
	"services": "", "ps": "", "volumes": "", "agents": "", "frameworks": "", "roles": "", "admin authority": "",
	"network": "services", "queue": "", "releases": "",
}

// uncountable are the nouns that have only one form.
var uncountable = []string{"ps", "authority", "state", "registry"}

// aliases maps a command, with its parents, to other names: mostly those that other tools use for it.
var aliases = map[string][]string{
	"ps":                  {"tasks", "task"},
	"variables":           {"env"},
	"top":                 {"stats"},
	"agents":              {"nodes", "node"},
	"image registry":      {"registries"},
	"image registry rm":   {"logout"},
	"describe":            {"inspect"},
	"frameworks teardown": {"rm"},
}

// Root gives the style, the help and the advice for mistakes to the root command and all commands below it.
// Call it after adding them.
func Root(root *cobra.Command) {
	for _, c := range root.Commands() {
		for _, sub := range c.Commands() {
			makeNoun(sub)
		}
		makeNoun(c)
	}
	for _, c := range root.Commands() {
		applyStyle(c)
	}
	root.Args = cmdutil.UnknownCommand
	root.SetFlagErrorFunc(cmdutil.FlagError)
	addHelp(root)
}

// makeNoun makes c list both alone and with `ls`, and adds its other number. It leaves c alone if c has no list.
func makeNoun(c *cobra.Command) {
	lister := cmdutil.Subcommand(c, "ls")
	if lister == nil {
		name, isNoun := listers[cmdutil.CommandName(c)]
		if !isNoun {
			return
		}
		if lister = cmdutil.Subcommand(c, name); lister == nil {
			lister = c
		}
		_, arguments, _ := strings.Cut(lister.Use, " ")
		ls := &cobra.Command{
			Use: strings.TrimSpace("ls " + arguments), Short: "The same as `" + c.CommandPath() + "` alone", Long: lister.Long,
			Args: lister.Args, ValidArgsFunction: lister.ValidArgsFunction,
		}
		runLike(ls, lister)
		c.AddCommand(ls)
	}
	if ls := cmdutil.Subcommand(c, "ls"); ls.Example == "" {
		ls.Example = fmt.Sprintf("  %s ls\n  %[1]s ls -o json", c.CommandPath())
	}
	if c.Flags().Lookup("output") == nil { // it would only print its help
		c.Args = cmdutil.NoArgs
		c.FParseErrWhitelist.UnknownFlags = false
		runLike(c, lister)
	}
	other, isPlural := strings.CutSuffix(c.Name(), "s")
	if !isPlural {
		other += "s"
	}
	if !slices.Contains(uncountable, c.Name()) && cmdutil.Subcommand(c.Parent(), other) == nil { // `agent` is the daemon
		c.Aliases = append(c.Aliases, other)
	}
}

// runLike makes c do what model does, with the same flags.
func runLike(c, model *cobra.Command) {
	c.RunE = model.RunE
	c.Flags().AddFlagSet(model.Flags())
}

// applyStyle adds the other names of c and its flags, and of all commands below it.
func applyStyle(c *cobra.Command) {
	names := aliases[cmdutil.CommandName(c)]
	switch {
	case c.Name() == "ls":
		names = []string{"list"}
	case c.Name() == "rm" || slices.Contains(names, "rm"):
		names = slices.Concat(names, []string{"remove", "delete"})
	}
	c.Aliases = append(c.Aliases, names...)
	if !c.Runnable() {
		cmdutil.Group(c)
	}
	own, hasOneHelp := c.Flags().GetNormalizeFunc(), c.Flags().Lookup(cmdutil.HelpAllFlag) == nil
	c.Flags().SetNormalizeFunc(func(f *pflag.FlagSet, name string) pflag.NormalizedName {
		name = strings.ReplaceAll(name, "_", "-")
		if name == cmdutil.HelpAllFlag && hasOneHelp {
			name = "help"
		}
		return own(f, name)
	})
	for _, sub := range c.Commands() {
		applyStyle(sub)
	}
}

// Redirect returns the command line that a user means who treats the daemon c as a noun, such as
// {"agents", "ls"} for `mezzo agent ls`. It returns nil if args are meant for the daemon.
func Redirect(c *cobra.Command, args []string) []string {
	switch {
	case len(args) == 0:
	case c.Name() == "agent" && cmdutil.Subcommand(cmdutil.Subcommand(c.Root(), "agents"), args[0]) != nil:
		return slices.Concat([]string{"agents"}, args)
	case c.Name() == "master" && slices.Contains([]string{"ls", "list", "status"}, args[0]):
		return slices.Concat([]string{"admin", "replog", "status"}, args[1:])
	}
	return nil
}
