package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// helpAllFlag prints all commands or flags, where --help prints only the most important.
const helpAllFlag = "help-all"

// section is a heading of the help, with the names of its commands.
type section struct{ title, commands string }

// firstScreen is what `mezzo --help` shows: the commands of a person with an application.
var firstScreen = []section{
	{"Get a cluster:", "local login"},
	{"Run an application:", "up scale rollback down run"},
	{"See what it does:", "services ps logs describe exec ui"},
}

// allCommands is what `mezzo --help-all` shows. TestStyle in cmd/mezzo fails for a command that is missing here.
var allCommands = []section{
	{"Applications:", "up down stop start pull services jobs scale restart rollback volumes secret image network ui"},
	{"Tasks:", "run queue ps top describe logs attach exec cp port-forward kill mpirun kubeconfig"},
	{"Logins:", "login logout whoami context user team acl"},
	{"Cluster:", "agents drain recover maintenance quota limits doctor backup repository token authority replog state profile"},
	{"Mesos frameworks:", "frameworks explain roles weights"},
	{"This machine:", "init join config"},
	{"Daemons:", "local master agent"},
}

// addHelp sorts the commands into sections, and makes the root's help show only the first screen.
func addHelp(root *cobra.Command) {
	for _, s := range allCommands {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title})
		for _, c := range root.Commands() {
			if slices.Contains(strings.Fields(s.commands), c.Name()) {
				c.GroupID = s.title
			}
		}
	}
	all := root.Flags().Bool(helpAllFlag, false, "list all commands")
	fullHelp := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if c != root || *all {
			fullHelp(c, args)
			return
		}
		printFirstScreen(c.OutOrStdout(), root)
	})
	root.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	root.DisableFlagsInUseLine = true
}

// addMoreHelp gives c the flag --help-all, which prints its help with a further text, and with flags that --help leaves out.
func addMoreHelp(c *cobra.Command, text string, flags ...string) {
	hide := func(hidden bool) {
		for _, name := range flags {
			c.Flags().Lookup(name).Hidden = hidden
		}
	}
	hide(true)
	c.Flags().BoolFunc(helpAllFlag, "print this help with the details and flags that few need", func(string) error {
		hide(false)
		c.Long += "\n\n" + text
		return c.Flags().Set("help", "true")
	})
}

func printFirstScreen(w io.Writer, root *cobra.Command) {
	fmt.Fprintln(w, "mezzo runs containers on a cluster. Try `sudo mezzo local`, then `mezzo up`.")
	for _, s := range firstScreen {
		fmt.Fprintf(w, "\n%s\n", s.title)
		for name := range strings.FieldsSeq(s.commands) {
			fmt.Fprintf(w, "  %-9s %s\n", name, subcommand(root, name).Short)
		}
	}
	fmt.Fprint(w, "\n`mezzo COMMAND --help` explains a command, with examples.\n"+
		"`mezzo --help-all` lists all: volumes, secrets, teams, machines and more.\n")
}
