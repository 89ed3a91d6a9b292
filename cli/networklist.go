package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/routes"
	"mezzo/client"
)

// networkPart is a subcommand of `mezzo network`, which shows one list of /network.
type networkPart struct {
	name, short string
	list        func(routes.Listing) any
	print       func(Deps, routes.Listing) error
}

// networkCommand returns `mezzo network`, which shows the cluster network.
func networkCommand(d Deps) *cobra.Command {
	var commands []*cobra.Command
	for _, part := range []networkPart{
		{"services", "List the services, with their addresses and names", func(l routes.Listing) any { return l.Services }, printNetworkServices},
		{"addresses", "List the addresses of tasks", func(l routes.Listing) any { return l.Addresses }, printNetworkAddresses},
		{"ports", "List the published ports and their holders", func(l routes.Listing) any { return l.Ports }, printNetworkPorts},
		{"subnets", "List the subnets of agents", func(l routes.Listing) any { return l.Subnets }, printNetworkSubnets},
		{"problems", "List what is wrong on agents, and how to fix it", func(l routes.Listing) any { return l.Problems }, printNetworkProblems},
	} {
		cmd := &cobra.Command{Use: part.name, Short: part.short, Example: "  mezzo network " + part.name, Args: noArgs}
		var all *bool // nil for a list of things that no team owns
		if part.name != "subnets" && part.name != "problems" {
			all = addAllTeamsFlag(cmd)
		}
		commands = append(commands, operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
			var l routes.Listing
			body, err := op.client.Read(ctx, client.Request{Path: "/network"})
			if err == nil {
				err = json.Unmarshal(body, &l)
			}
			if err != nil {
				return fmt.Errorf("list the %s of the cluster network: %w", part.name, err)
			}
			if all != nil {
				team, err := teamToList(ctx, op, o, *all)
				if err != nil {
					return err
				}
				keepListedPart(op, team, part.name, &l)
			}
			if o.json() {
				return op.printAny(part.list(l))
			}
			if part.name != "problems" {
				defer warnNetworkProblems(d, l.Problems)
			}
			if part.name == "ports" {
				defer printFirewallWarnings(d.Stderr, l.FirewallWarnings())
			}
			return part.print(d, l)
		}))
	}
	return commandGroup(&cobra.Command{
		Use:   "network",
		Short: "Show services, addresses, published ports, subnets and problems",
		Long: `Show the cluster network. Services, addresses and ports of other teams need --all.

A task gets traffic while it is ready: it runs, is healthy, and is not being killed. A task is suspect
while its agent is silent. It then gets traffic only if no other task of its service can.`,
		Example: "  mezzo network services\n  mezzo network ports\n  mezzo network problems\n  mezzo network addresses -o json",
	}, commands...)
}

// keepListedPart applies keepListed to the part of the listing with the given name.
func keepListedPart(op *operator, team listedTeam, name string, l *routes.Listing) {
	switch name {
	case "services":
		l.Services = keepListed(op, team, l.Services, func(s routes.ListedService) string { return s.Principal })
	case "addresses":
		l.Addresses = keepListed(op, team, l.Addresses, func(a routes.ListedAddress) string { return a.Principal })
	case "ports":
		l.Ports = keepListed(op, team, l.Ports, func(p routes.ListedPort) string { return p.Principal })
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

func printNetworkServices(d Deps, l routes.Listing) error {
	w := newTable(d.Stdout, "SERVICE", "ADDRESS", "READY", "TEAM", "NETWORKS")
	for _, s := range l.Services {
		w.row(routes.ServiceTitle(s.Principal, s.Name, s.Networks), s.Address.String(), fmt.Sprintf("%d/%d", s.Ready, s.Tasks),
			tenantText(s.Principal, s.Role), networksText(s.Networks))
	}
	return w.flush()
}

func printNetworkAddresses(d Deps, l routes.Listing) error {
	w := newTable(d.Stdout, "ADDRESS", "TASK", "STATE", "SERVICE", "AGENT", "TEAM", "NETWORKS")
	for _, a := range l.Addresses {
		w.row(a.Address.String(), cmp.Or(a.TaskID, "executor "+a.ExecutorID), a.State,
			cmp.Or(routes.ServiceTitle(a.Principal, a.Service, a.Networks), "-"),
			cmp.Or(a.Hostname, a.AgentID), tenantText(a.Principal, a.Role), networksText(a.Networks))
	}
	return w.flush()
}

func printNetworkPorts(d Deps, l routes.Listing) error {
	w := newTable(d.Stdout, "PORT", "TARGET", "AGENT", "READY", "HOLDER", "TEAM")
	for _, p := range l.Ports {
		port := fmt.Sprintf("%d/%s", p.Port, p.Protocol)
		if p.IP != "" {
			port = p.IP + ":" + port
		}
		w.row(port, strconv.Itoa(int(p.Target)), cmp.Or(p.Hostname, p.AgentID, "all"), strconv.Itoa(p.Ready), p.Holder,
			tenantText(p.Principal, p.Role))
	}
	return w.flush()
}

func printNetworkSubnets(d Deps, l routes.Listing) error {
	w := newTable(d.Stdout, "SUBNET", "AGENT", "MACHINE", "STATE", "ID")
	for _, s := range l.Subnets {
		w.row(s.Subnet.String(), cmp.Or(s.Hostname, "-"), s.Host.String(), s.State, s.AgentID)
	}
	if err := w.flush(); err != nil {
		return err
	}
	traffic := "clear text"
	if l.Encryption == routes.Encryption_ON.Word() {
		traffic = "encrypted"
	}
	_, err := fmt.Fprintf(d.Stdout, "\n%d of %d subnets in %v are in use. Services have their addresses in %v.\n"+
		"Traffic between agents is %s.\n",
		len(l.Subnets), l.MaxSubnets, l.Range, l.ServiceRange, traffic)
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

func printNetworkProblems(d Deps, l routes.Listing) error {
	if len(l.Problems) == 0 {
		_, err := fmt.Fprintln(d.Stdout, "No connected agent reports a problem.")
		return err
	}
	w := newTable(d.Stdout, "AGENTS", "PROBLEM")
	for _, p := range l.Problems {
		w.row(problemAgents(p), p.Text)
	}
	return w.flush()
}

// warnNetworkProblems follows the other lists, which would otherwise look fine.
func warnNetworkProblems(d Deps, problems []routes.ListedProblem) {
	if len(problems) > 0 {
		first := problems[0]
		fmt.Fprintf(d.Stderr, "mezzo: on %s: %s\n", routes.ProblemText(problemAgents(first)), routes.ProblemText(first.Text))
	}
	if len(problems) > 1 {
		fmt.Fprintf(d.Stderr, "mezzo: `mezzo network problems` lists %d more\n", len(problems)-1)
	}
}
