package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/cli/internal/cmdutil"
)

// section is a heading of the help, with the names of its commands.
type section struct{ title, commands string }

// firstScreen is what `mezzo --help` shows: the commands of a person with an application.
var firstScreen = []section{
	{"Get a cluster:", "local login"},
	{"Run an application:", "up scale rollback down run"},
	{"See what it does:", "services ps logs describe exec ui"},
}

// row is a line of `mezzo --help-all`. Related commands share a line, so that the list fits on one screen.
type row struct{ commands, text string }

// allCommands is what `mezzo --help-all` shows. TestStyle in cmd/mezzo fails for a command that is missing here.
var allCommands = []struct {
	title string
	rows  []row
}{
	{"Applications:", []row{
		{"up, down", "Deploy or update the services of a Compose file; remove them"},
		{"stop, start, restart", "Stop services; start them again; replace their tasks"},
		{"scale", "Set the number of replicas of a service"},
		{"releases, rollback", "List the releases of a project; return to an earlier one"},
		{"services", "List your services, with their health"},
		{"config", "Print the resolved Compose file, or check a machine's configuration"},
		{"image, pull", "Upload images and log in to registries; get newer images for your tags"},
		{"volumes", "List, snapshot, restore, move and remove volumes"},
		{"variables, secret", "Store a project's variables; store secrets, such as passwords"},
		{"sites, network", "List the HTTPS host names; list addresses and published ports"},
	}},
	{"Tasks:", []row{
		{"run, mpirun", "Run a command in a container; run an MPI program on several agents"},
		{"queue", "List, run, change and wait for jobs"},
		{"ps, top", "List tasks; show their use of CPU and memory"},
		{"describe", "Show the details and the history of a service, a task or an agent"},
		{"logs, attach", "Print the output of a task or a service; follow a task until it ends"},
		{"exec, cp, port-forward", "Run a command in a task; copy files; forward local ports"},
		{"kill", "End tasks, or send them a signal"},
		{"ui", "Open the web UI, logged in"},
	}},
	{"Accounts:", []row{
		{"login, logout, whoami", "Log in to a cluster; log out; show your account"},
		{"context", "Switch between clusters, or print a kubeconfig for one"},
		{"team", "Choose your team; manage members, usage reports and webhooks"},
		{"user, acl, audit", "Manage accounts; allow or deny single actions; see who did what"},
	}},
	{"Cluster:", []row{
		{"local", "Start a cluster on this machine, to try mezzo"},
		{"init, token, join", "Create a cluster; print a join token; add this machine to a cluster"},
		{"master, agent", "Run the daemons"},
		{"apply, export", "Set teams, accounts, quotas and more from one file; print that file"},
		{"agents, drain, recover", "List the machines; empty one; bring back the services of a lost one"},
		{"frameworks, roles", "List Mesos frameworks and explain their offers; set quotas and weights"},
		{"doctor, selftest", "Find problems and their fixes; measure a cluster under load"},
		{"admin", "Backups, snapshot storage, certificates, the replicated log, cleanup"},
		{"version, completion", "Print the version; print a script for shell completion"},
	}},
}

// whoMay lists the commands that a team's member may not run on a secured cluster, by the sentence that their help ends with.
// TestWhoMay in test/integration/logins compares it with what the cluster allows.
var whoMay = map[string][]string{
	"Only an operator or an admin can run this command.": {
		"agents deactivate", "agents reactivate", "drain", "roles quota rm", "roles quota set", "roles weights set", "admin replog status",
		"recover", "sites release", "audit",
	},
	"Only an admin can run this command, or an operator who is a member of the team.":    {"volumes return"},
	"Only an admin gets all checks of a cluster, and only root gets those of a machine.": {"doctor"},
	"Only an admin can run this command.": {
		"acl allow", "acl deny", "acl ls", "acl rm", "agents rm", "admin authority revoke", "admin authority rotate",
		"admin backup create", "admin backup resume", "admin backup status", "admin profile", "admin replog add", "admin replog rm",
		"admin repository backups", "admin repository forget", "admin repository set", "admin repository unset",
		"apply", "export",
		"team add", "team join", "team leave", "team rm", "user add", "user lock", "user ls", "user rm", "user set", "user unlock",
	},
}

// addWhoMay adds the sentences of whoMay to the help of c and of the commands below it.
func addWhoMay(c *cobra.Command) {
	for sentence, names := range whoMay {
		if slices.Contains(names, cmdutil.CommandName(c)) {
			c.Long = cmp.Or(c.Long, c.Short+".") + "\n\n" + sentence
		}
	}
	for _, sub := range c.Commands() {
		addWhoMay(sub)
	}
}

// addHelp sorts the commands into sections, and makes the root's help show only the first screen.
func addHelp(root *cobra.Command) {
	addWhoMay(root)
	for _, s := range allCommands {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title})
		for _, r := range s.rows {
			for name := range strings.SplitSeq(r.commands, ", ") {
				if c := cmdutil.Subcommand(root, name); c != nil { // Cobra adds `completion` later
					c.GroupID = s.title
				}
			}
		}
	}
	all := root.Flags().Bool(cmdutil.HelpAllFlag, false, "list all commands")
	commandHelp := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		switch {
		case c != root:
			c.Flags().VisitAll(cmdutil.PlainSwitch)
			commandHelp(c, args)
		case *all:
			printAllCommands(c.OutOrStdout(), root)
		default:
			printFirstScreen(c.OutOrStdout(), root)
		}
	})
	root.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	root.DisableFlagsInUseLine = true
}

func printAllCommands(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "%s\n\nUsage:\n  mezzo [-f FILE] [-p PROJECT] [--profile PROFILE] [--env-file FILE] COMMAND\n", root.Long)
	for _, s := range allCommands {
		fmt.Fprintf(w, "\n%s\n", s.title)
		for _, r := range s.rows {
			fmt.Fprintf(w, "  %-23s %s\n", r.commands, r.text)
		}
	}
}

func printFirstScreen(w io.Writer, root *cobra.Command) {
	fmt.Fprintln(w, "mezzo runs containers on a cluster. Try `sudo mezzo local`, then `mezzo up`.")
	for _, s := range firstScreen {
		fmt.Fprintf(w, "\n%s\n", s.title)
		for name := range strings.FieldsSeq(s.commands) {
			fmt.Fprintf(w, "  %-9s %s\n", name, cmdutil.Subcommand(root, name).Short)
		}
	}
	fmt.Fprint(w, "\n`mezzo COMMAND --help` explains a command, with examples.\n"+
		"`mezzo --help-all` lists all: volumes, secrets, teams, machines and more.\n")
}
