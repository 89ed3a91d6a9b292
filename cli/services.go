package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/services"
	"mezzo/client"
)

// ServiceCommands returns the commands about services and jobs.
func ServiceCommands(d Deps) []*cobra.Command {
	return []*cobra.Command{
		upCommand(d), servicesCommand(d), scaleCommand(d), restartCommand(d), rollbackCommand(d), downCommand(d), jobsCommand(d),
		stopServicesCommand(d), startServicesCommand(d), pullCommand(d),
	}
}

func servicesCommand(d Deps) *cobra.Command {
	var everyone bool
	cmd := &cobra.Command{
		Use:   "services [PROJECT]",
		Short: "List your services, with their health and addresses",
		Long: `List your team's services and jobs, with their health and the addresses of their published ports.
` + "`mezzo describe SERVICE` shows the replicas and versions of one.",
		Example: `  mezzo services
  mezzo services shop -o json
  mezzo services --all           # those of all teams that you may see`,
		Args: argCount("", 0, 1),
	}
	cmd.Flags().BoolVarP(&everyone, "all", "a", false, "list the services of all teams that you may see")
	scope := &services.Scope{}
	cmd.AddCommand(retryCommand(d), rebalanceCommand(d), eventsCommand(d))
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		if o.listsAllTeams(everyone) {
			scope.Team = services.AllTeams
		}
		scope.Project = strings.TrimSuffix(strings.Join(args, ""), "/")
		status, err := op.services().Status(ctx, *scope)
		switch {
		case warnIfIncomplete(op, err) != nil || err != nil && len(status.Projects) == 0 && !o.json():
			return err
		case err == nil && len(status.Projects) == 0 && scope.Project != "":
			return fmt.Errorf("project %s is not up; `mezzo services` lists those that are%s", scope.Project, otherTeamsHint(ctx, op, scope.Project))
		case o.json():
			return op.printAny(status)
		case len(status.Projects) == 0:
			op.progress("no services; `mezzo up` runs those of a Compose file%s", otherTeamsHint(ctx, op, ""))
			return nil
		}
		for _, p := range status.Projects {
			if p.Blocked != "" {
				op.progress("no task of %s can be launched: %s", p.Name, oneLine(p.Blocked))
			}
		}
		return printServices(d, status.Projects, everyone || status.Projects[0].Team != status.Projects[len(status.Projects)-1].Team)
	})
}

// warnIfIncomplete prints a warning and returns nil if err only reports that a list lacks some teams. Otherwise it returns err.
func warnIfIncomplete(op *operator, err error) error {
	if incomplete, ok := errors.AsType[*client.IncompleteError](err); ok {
		op.progress("warning: %s", oneLine(incomplete.Text))
		return nil
	}
	return err
}

// otherTeamsHint returns the end of a message about an empty list: the teams that have services, or that project.
func otherTeamsHint(ctx context.Context, op *operator, project string) string {
	status, err := op.services().Status(ctx, services.Scope{Team: services.AllTeams, Project: project})
	if err != nil || len(status.Projects) == 0 {
		return ""
	}
	var names []string
	for _, p := range status.Projects {
		names = append(names, "team "+p.Team)
	}
	return "; `mezzo services --all` lists those of " + distinctText(names)
}

// printServices prints the table of `mezzo services`. It has the columns for restarts and messages only if there are any.
func printServices(d Deps, projects []services.Project, owners bool) error {
	header := []string{"TEAM", "SERVICE", "STATE", "READY", "VERSION", "IMAGE", "ADDRESS", "RESTARTS", "MESSAGE"}
	hidden := map[string]bool{"TEAM": !owners, "RESTARTS": true, "MESSAGE": true}
	var rows [][]string
	for _, p := range projects {
		for i := range p.Services {
			s := &p.Services[i]
			ready := fmt.Sprintf("%d/%d", s.Ready, s.Desired)
			if isJob(s) {
				ready = ""
			}
			hidden["RESTARTS"] = hidden["RESTARTS"] && s.Restarts == 0
			hidden["MESSAGE"] = hidden["MESSAGE"] && s.Message == ""
			rows = append(rows, []string{
				p.Team, p.Name + "/" + s.Name, stateText(s.State), ready, strconv.FormatUint(s.Version, 10),
				shortImage(s.Image), abridged(addresses(s), 3), strconv.Itoa(s.Restarts), s.Message,
			})
		}
	}
	t := &table{w: d.Stdout}
	for _, row := range slices.Concat([][]string{header}, rows) {
		var cells []string
		for i, cell := range row {
			if !hidden[header[i]] {
				cells = append(cells, cell)
			}
		}
		t.row(cells...)
	}
	return t.flush()
}

func isJob(s *services.Service) bool { return strings.Contains(s.Mode, "job") || s.Mode == "cron" }

func stateText[T ~string](state T) string { return strings.ReplaceAll(string(state), "_", " ") }

// shortImage cuts the digest in the name of an image to 12 digits.
func shortImage(name string) string {
	if before, digits, ok := strings.Cut(name, "@sha256:"); ok {
		return fmt.Sprintf("%s@%.12s", before, digits)
	}
	return name
}

// abridged joins up to limit items, and counts the rest.
func abridged(items []string, limit int) string {
	if len(items) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], ", "), len(items)-limit)
	}
	return strings.Join(items, ", ")
}

// addresses returns where the published ports of a service are reached, such as "host1:8080->80". It names an agent
// that runs one of the tasks, because that works for each kind of port.
func addresses(s *services.Service) (list []string) {
	host := "*"
	if i := slices.IndexFunc(s.Tasks, func(t services.Task) bool { return t.Ready }); i >= 0 {
		host = s.Tasks[i].Host
	}
	for _, port := range s.Ports {
		parts := strings.Split(strings.TrimSuffix(port, "/tcp"), ":")
		switch len(parts) {
		case 2:
			port = net.JoinHostPort(host, parts[0]) + "->" + parts[1]
		case 3:
			port = parts[0] + ":" + parts[1] + "->" + parts[2] + " on " + host
		}
		list = append(list, port)
	}
	return list
}

func eventsCommand(d Deps) *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use:   "events [PROJECT|SERVICE]",
		Short: "Print what has happened to your services",
		Long: `Print the events of your team's services and runs, with the author of each change. Changes and rollouts
survive a restart of the masters. Only the leader's memory has the events of tasks.

` + serviceNaming,
		Example: `  mezzo services events shop
  mezzo services events -f -o json`,
		Args:              argCount("", 0, 1),
		ValidArgsFunction: completeArguments(d, 1, serviceNames),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "go on printing new events")
	scope := &services.Scope{}
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		c, err := loadCatalog(ctx, d, op, *scope)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			if *scope, err = eventScope(ctx, op, c, args[0]); err != nil {
				return err
			}
		}
		return readEvents(ctx, op, *scope, follow, func(e services.Event) (err error) {
			if o.json() {
				return json.NewEncoder(d.Stdout).Encode(e)
			}
			_, err = fmt.Fprintf(d.Stdout, "%s  %s\n", timestampText(e.Time), oneLine(eventText(e)))
			return err
		})
	})
}

// eventScope returns the project or service that ref names. It may be down, if it has events.
func eventScope(ctx context.Context, op *operator, c *catalog, ref string) (services.Scope, error) {
	s, err := c.findWhole(ref)
	if err == nil {
		return s.scope(), nil
	}
	var scope services.Scope
	scope.Project, scope.Service, _ = strings.Cut(ref, "/")
	if changes, _ := op.services().Changes(ctx, scope, 1); errors.Is(err, errUnknown) && changes != nil && len(changes.Events) > 0 {
		return scope, nil
	}
	return scope, err
}

// eventText returns the subject and the message of an event, and its user.
func eventText(e services.Event) string {
	subject := cmp.Or(strings.TrimSuffix(e.Project+"/"+e.Service, "/"), e.Task)
	text := strings.TrimPrefix(subject+": "+e.Message, ": ")
	if e.User != "" {
		text += " by " + e.User
	}
	return text
}

// readEvents calls handle for each event that the leader remembers and, with follow, for each later one.
func readEvents(ctx context.Context, op *operator, scope services.Scope, follow bool, handle func(services.Event) error) error {
	caughtUp := errors.New("caught up")
	lines := 0
	var start services.Event // the first line, which only opens the stream
	err := op.services().Events(ctx, scope, "", func(e services.Event) error {
		lines++
		switch {
		case lines == 1:
			start = e
			return nil
		case !follow && (e.Kind == services.Heartbeat || e.Time.After(start.Time)):
			return caughtUp
		case e.Kind == services.Gap:
			op.progress("some events are missing, because another master leads")
			return nil
		case e.Kind == services.Heartbeat:
			return nil
		}
		return handle(e)
	})
	if errors.Is(err, caughtUp) {
		return nil
	}
	return err
}
