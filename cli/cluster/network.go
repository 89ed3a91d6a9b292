package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/wire/routes"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
)

// networkPart is a subcommand of `mezzo network`, which shows one list of /network.
type networkPart struct {
	name, short string
	list        func(routes.Listing) any
	print       func(cmdutil.Deps, routes.Listing) error
}

// NetworkCommand returns `mezzo network`, which shows the cluster network.
func NetworkCommand(d cmdutil.Deps) *cobra.Command {
	var commands []*cobra.Command
	for _, part := range []networkPart{
		{"services", "List the services, with their addresses and names", func(l routes.Listing) any { return l.Services }, printNetworkServices},
		{"addresses", "List the addresses of tasks", func(l routes.Listing) any { return l.Addresses }, printNetworkAddresses},
		{"ports", "List the published ports and their holders", func(l routes.Listing) any { return l.Ports }, printNetworkPorts},
		{"subnets", "List the subnets of agents", func(l routes.Listing) any { return l.Subnets }, printNetworkSubnets},
		{"problems", "List what is wrong on agents, and how to fix it", func(l routes.Listing) any { return l.Problems }, printNetworkProblems},
	} {
		cmd := &cobra.Command{Use: part.name, Short: part.short, Example: "  mezzo network " + part.name, Args: cmdutil.NoArgs}
		var all *bool // nil for a list of things that no team owns
		if part.name != "subnets" && part.name != "problems" {
			all = cmdutil.AddAllTeamsFlag(cmd)
		}
		list := func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
			var l routes.Listing
			body, err := op.Client.Read(ctx, client.Request{Path: "/network"})
			if err == nil {
				err = json.Unmarshal(body, &l)
			}
			if err != nil {
				return fmt.Errorf("list the %s of the cluster network: %w", part.name, err)
			}
			if all != nil {
				team, err := cmdutil.TeamToList(ctx, op, o, *all)
				if err != nil {
					return err
				}
				keepListedPart(op, team, part.name, &l)
			}
			if o.JSON() {
				return op.PrintAny(part.list(l))
			}
			if part.name != "problems" {
				defer warnNetworkProblems(d, l.Problems)
			}
			if part.name == "ports" {
				defer cmdutil.PrintFirewallWarnings(d.Stderr, l.FirewallWarnings())
			}
			return part.print(d, l)
		}
		commands = append(commands, cmdutil.OperatorCommand(d, cmd, list))
	}
	return cmdutil.Group(&cobra.Command{
		Use:   "network",
		Short: "Show services, addresses, published ports, subnets and problems",
		Long: `Show the cluster network. Services, addresses and ports of other teams need --all.

A task gets traffic while it is ready: it runs, is healthy, and is not being killed. A task is suspect
while its agent is silent. It then gets traffic only if no other task of its service can.`,
		Example: "  mezzo network services\n  mezzo network ports\n  mezzo network problems\n  mezzo network addresses -o json",
	}, commands...)
}

// keepListedPart applies cmdutil.KeepListed to the part of the listing with the given name.
func keepListedPart(op *cmdutil.Operator, team cmdutil.ListedTeam, name string, l *routes.Listing) {
	switch name {
	case "services":
		l.Services = cmdutil.KeepListed(op, team, l.Services, func(s routes.ListedService) string { return s.Principal })
	case "addresses":
		l.Addresses = cmdutil.KeepListed(op, team, l.Addresses, func(a routes.ListedAddress) string { return a.Principal })
	case "ports":
		l.Ports = cmdutil.KeepListed(op, team, l.Ports, func(p routes.ListedPort) string { return p.Principal })
	}
}

// networksText returns networks with their aliases, as in "mezzo, mezzo/shop (db, pg)".
func networksText(networks []routes.ListedNetwork) string {
	texts := make([]string, len(networks))
	for i, n := range networks {
		texts[i] = n.Name
		if len(n.Aliases) > 0 {
			texts[i] += " (" + strings.Join(n.Aliases, ", ") + ")"
		}
	}
	return strings.Join(texts, ", ")
}

func printNetworkServices(d cmdutil.Deps, l routes.Listing) error {
	w := output.NewTable(d.Stdout, "SERVICE", "ADDRESS", "READY", "TEAM", "NETWORKS")
	for _, s := range l.Services {
		w.Row(routes.ServiceTitle(s.Principal, s.Name, s.Networks), s.Address.String(), fmt.Sprintf("%d/%d", s.Ready, s.Tasks),
			output.TenantText(s.Principal, s.Role), networksText(s.Networks))
	}
	return w.Flush()
}

func printNetworkAddresses(d cmdutil.Deps, l routes.Listing) error {
	w := output.NewTable(d.Stdout, "ADDRESS", "TASK", "STATE", "SERVICE", "AGENT", "TEAM", "NETWORKS")
	for _, a := range l.Addresses {
		w.Row(a.Address.String(), cmp.Or(a.TaskID, "executor "+a.ExecutorID), a.State,
			cmp.Or(routes.ServiceTitle(a.Principal, a.Service, a.Networks), "-"),
			cmp.Or(a.Hostname, a.AgentID), output.TenantText(a.Principal, a.Role), networksText(a.Networks))
	}
	return w.Flush()
}

func printNetworkPorts(d cmdutil.Deps, l routes.Listing) error {
	w := output.NewTable(d.Stdout, "PORT", "TARGET", "AGENT", "READY", "HOLDER", "TEAM")
	for _, p := range l.Ports {
		port := fmt.Sprintf("%d/%s", p.Port, p.Protocol)
		if where := cmp.Or(p.IP, p.Site); where != "" {
			port = where + ":" + port
		}
		target := strconv.Itoa(int(p.Target))
		if p.Kept {
			target = "-"
		}
		w.Row(port, target, cmp.Or(p.Hostname, p.AgentID, "all"), strconv.Itoa(p.Ready), p.Holder,
			output.TenantText(p.Principal, p.Role))
	}
	return w.Flush()
}

func printNetworkSubnets(d cmdutil.Deps, l routes.Listing) error {
	w := output.NewTable(d.Stdout, "SUBNET", "AGENT", "MACHINE", "STATE", "ID")
	for _, s := range l.Subnets {
		w.Row(s.Subnet.String(), cmp.Or(s.Hostname, "-"), s.Host.String(), s.State, s.AgentID)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	routed := ""
	if len(l.Used) > 0 {
		routed = fmt.Sprintf("Agents route only %s, and leave the rest of the range to your site.\n", strings.Trim(fmt.Sprint(l.Used), "[]"))
	}
	traffic := "clear text"
	if l.Encryption == routes.Encryption_ON.Word() {
		traffic = "encrypted"
	}
	_, err := fmt.Fprintf(d.Stdout, "\n%d of %d subnets in %v are in use. Services have their addresses in %v.\n"+
		"%sTraffic between agents is %s.\n",
		len(l.Subnets), l.MaxSubnets, l.Range, l.ServiceRange, routed, traffic)
	return err
}

// problemAgents names the first agents that have a problem.
func problemAgents(p routes.ListedProblem) string {
	const most = 3
	if len(p.Agents) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(p.Agents[:most], ", "), len(p.Agents)-most)
	}
	return strings.Join(p.Agents, ", ")
}

func printNetworkProblems(d cmdutil.Deps, l routes.Listing) error {
	if len(l.Problems) == 0 {
		_, err := fmt.Fprintln(d.Stdout, "No connected agent reports a problem.")
		return err
	}
	w := output.NewTable(d.Stdout, "AGENTS", "PROBLEM")
	for _, p := range l.Problems {
		w.Row(problemAgents(p), p.Text)
	}
	return w.Flush()
}

// warnNetworkProblems follows the other lists, which would otherwise look fine.
func warnNetworkProblems(d cmdutil.Deps, problems []routes.ListedProblem) {
	if len(problems) > 0 {
		first := problems[0]
		fmt.Fprintf(d.Stderr, "mezzo: on %s: %s\n", routes.ProblemText(problemAgents(first)), routes.ProblemText(first.Text))
	}
	if len(problems) > 1 {
		fmt.Fprintf(d.Stderr, "mezzo: `mezzo network problems` lists %d more\n", len(problems)-1)
	}
}
