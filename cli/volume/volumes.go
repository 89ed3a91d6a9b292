package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1/agent"
	"mezzo/api/readable"
	"mezzo/api/services"
	"mezzo/api/teams"
	"mezzo/api/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// Command returns `mezzo volumes`, which lists the volumes that the master knows, and asks their agents for the sizes.
func Command(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "volumes",
		Short: "List the volumes on agents; move, restore, export or remove one",
		Long: `List the volumes on agents, with their size, the age of their last good snapshot, and the
tasks that use them. SNAPSHOT says "unprotected", "overdue", "at risk" or "only on its own
machine" if a volume could not be restored as it should. NOTE has errors and running moves.

Volumes come from mezzo up and mezzo run -v NAME:/path. They remain after the tasks have
ended, until you remove them. Of an agent that is away, only the volumes of your projects
are listed. docs/guides/volumes.md describes the other kinds, which other schedulers create.

--all adds the other teams that you may see, unless --team names one. It also asks every agent
for the Docker volumes that belong to no project.`,
		Example: `  mezzo volumes
  mezzo volumes export shop_data data.tar.gz
  mezzo volumes rm shop_data
  mezzo volumes rm host1 mysql --login=marathon`,
		Args: cmdutil.NoArgs,
	}
	cmd.AddCommand(removeVolumeCommand(d), exportVolumeCommand(d), importVolumeCommand(d), useVolumeCommand(d), adoptVolumesCommand(d))
	cmd.AddCommand(snapshotCommands(d)...)
	cmd.AddCommand(transferCommands(d)...)
	var rows cmdutil.ListFlags
	rows.Add(cmd, views.MaxLimit)
	all := cmd.Flags().BoolP("all", "a", false, "include other teams, and the Docker volumes that belong to no project")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		team, err := cmdutil.TeamToList(ctx, op, o, *all)
		if err != nil {
			return err
		}
		list, err := cmdutil.ReadRows[views.Volume](ctx, op, rows, "volumes", team.Query())
		if err == nil {
			err = askAgentsForVolumes(ctx, op, list, team, *all, rows.Filter)
		}
		if err != nil {
			return err
		}
		if list.Total == 0 && !*all {
			cmdutil.SuggestAll(ctx, op, rows, "volumes", team.Query())
		}
		return cmdutil.PrintList(op, o, "volumes", list, func(volumes []views.Volume) error { return volumesTable(d, volumes) })
	})
}

func volumesTable(d cmdutil.Deps, volumes []views.Volume) error {
	var rows [][]string
	for _, v := range volumes {
		kind, amount := "run", ""
		if v.UsedBytes != nil {
			amount = readable.Bytes(*v.UsedBytes)
		}
		if v.Project != "" {
			kind = "project " + v.Project
		} else if v.Resource != nil {
			kind, amount = kindPersistent, readable.Bytes(v.SizeBytes)+" reserved"
		} else if v.Unmanaged {
			kind = kindDocker
		}
		var users []string
		for _, user := range v.UsedBy {
			users = append(users, user.ID)
		}
		unseen := output.OrEmpty(v.State == views.VolumeInUse, "(in use)") // by an executor, or by a task that the user may not see
		rows = append(rows, []string{
			v.Host + output.OrEmpty(v.State == views.VolumeLost, " (away)"), v.Name,
			cmp.Or(v.Team, output.TenantText(v.Principal, v.Role)), kind, amount,
			snapshotCell(d.Now(), &v), cmp.Or(strings.Join(users, ", "), unseen), volumeNote(&v),
		})
		for _, old := range v.OldCopies {
			note := "set aside " + readable.Ago(d.Now(), old.SetAside) + output.OrEmpty(old.Newer, "; has NEWER DATA than "+v.Name)
			rows = append(rows, []string{old.Host, old.Name, v.Team, "old copy", readable.Bytes(old.Bytes), "", "", note})
		}
	}
	titles := []string{"HOST", "VOLUME", "TEAM", "KIND", "SIZE", "SNAPSHOT", "USED BY", "NOTE"}
	if note := len(titles) - 1; !slices.ContainsFunc(rows, func(cells []string) bool { return cells[note] != "" }) {
		titles = titles[:note]
	}
	w := output.NewTable(d.Stdout, titles...)
	for _, cells := range rows {
		w.Row(cells[:len(titles)]...)
	}
	return w.Flush()
}

// snapshotCell returns the age of a volume's last good snapshot. It begins with the volume's protection, unless that is good.
func snapshotCell(now time.Time, v *views.Volume) string {
	if v.Snapshot.IsZero() {
		return v.Protection.Words()
	}
	if v.Protection == views.VolumeProtected {
		return readable.Ago(now, v.Snapshot)
	}
	return v.Protection.Words() + " (" + readable.Ago(now, v.Snapshot) + ")"
}

// volumeNote returns what happens to a volume now, and what is wrong with its snapshots.
func volumeNote(v *views.Volume) string {
	advice := output.OrEmpty(v.Failing(), v.Advice)
	failure := output.OrEmpty(v.Error != "" && !strings.Contains(advice, v.Error), "last error: "+v.Error)
	pinned := output.OrEmpty(v.Pinned, "pinned: it stays in a drain")
	return strings.Join(slices.DeleteFunc([]string{pinned, v.Activity, advice, failure}, func(s string) bool { return s == "" }), "; ")
}

// askAgentsForVolumes sets the sizes of the projects' volumes in list. If others is set, it also adds the other Docker volumes
// of all agents that match team and filter. If an agent fails to respond, it prints a warning and continues.
func askAgentsForVolumes(
	ctx context.Context, op *cmdutil.Operator, list *views.List[views.Volume], team cmdutil.ListedTeam, others bool, filter string,
) error {
	agents, err := agentsWithVolumes(ctx, op, list.Items, others)
	if err != nil {
		return err
	}
	answers, problems := make([]*agent.Response, len(agents)), make([]error, len(agents))
	cmdutil.InParallel(len(agents), func(i int) {
		if !agents[i].IsConnected() {
			problems[i] = errors.New("it does not answer the leader")
			return
		}
		answers[i], problems[i] = op.AgentClient(&agents[i]).Call(ctx, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
	})
	for i, a := range agents {
		if problems[i] != nil {
			op.Progress("volumes of agent %s: %v", output.OneLine(a.Host), problems[i])
		}
		for _, v := range answers[i].GetGetVolumes().GetVolumes() {
			row := dockerVolume(&a, v)
			at := slices.IndexFunc(list.Items, func(o views.Volume) bool {
				return o.Resource == nil && o.Agent == a.ID && o.Name == row.Name && o.Role == row.Role && o.Team == row.Team
			})
			text := strings.ToLower(strings.Join([]string{row.Name, row.Host, row.Role, string(row.State)}, " "))
			lacks := func(word string) bool { return !strings.Contains(text, word) }
			isOldCopy := slices.ContainsFunc(list.Items, func(o views.Volume) bool {
				return o.Team == row.Team && slices.ContainsFunc(o.OldCopies, func(old views.OldCopy) bool { return old.Name == row.Name })
			})
			selected := others && !team.Hides(row.Principal) && !slices.ContainsFunc(strings.Fields(strings.ToLower(filter)), lacks)
			if at >= 0 && row.UsedBytes != nil {
				list.Items[at].UsedBytes, list.Items[at].Measured = row.UsedBytes, time.Now()
			} else if at < 0 && !isOldCopy && selected {
				list.Items = append(list.Items, row)
				list.Total++
				list.States[string(row.State)]++
			}
		}
	}
	return nil
}

// agentsWithVolumes returns the registered agents that have one of the projects' volumes, or all of them.
func agentsWithVolumes(ctx context.Context, op *cmdutil.Operator, volumes []views.Volume, all bool) ([]views.Agent, error) {
	if all {
		list, err := cmdutil.ReadList[views.Agent](ctx, op, "agents", url.Values{"state": {resolve.RegisteredStates}}, client.Everything)
		return cmp.Or(list, &views.List[views.Agent]{}).Items, err
	}
	var ids []string
	for _, v := range volumes {
		if v.Resource == nil && v.Agent != "" && v.State != views.VolumeLost && !slices.Contains(ids, v.Agent) {
			ids = append(ids, v.Agent)
		}
	}
	found, problems := make([]*views.Agent, len(ids)), make([]error, len(ids))
	cmdutil.InParallel(len(ids), func(i int) { found[i], problems[i] = resolve.AgentByID(ctx, op, ids[i]) })
	var agents []views.Agent
	for _, a := range found {
		if a != nil && a.IsRegistered() {
			agents = append(agents, *a)
		}
	}
	return agents, cmp.Or(problems...)
}

// dockerVolume converts a volume that agent a has reported.
func dockerVolume(a *views.Agent, v *agent.Response_GetVolumes_Volume) views.Volume {
	row := views.Volume{
		ID: strings.Join([]string{a.ID, v.GetPrincipal(), v.GetRole(), v.GetName()}, "/"), Name: v.GetName(), State: views.VolumeUnused,
		Role: v.GetRole(), Principal: v.GetPrincipal(), Agent: a.ID, Host: a.Host, UsedBy: []views.Ref{},
		Team: teams.Of(v.GetPrincipal()), Protection: views.VolumeUnprotected, Unmanaged: true,
	}
	if v.SizeBytes != nil {
		row.UsedBytes = new(float64(v.GetSizeBytes()))
	}
	for _, id := range v.GetUsedBy() {
		row.State = views.VolumeInUse
		row.UsedBy = append(row.UsedBy, views.Ref{Kind: views.KindTask, ID: id, Name: id, Agent: a.ID})
	}
	return row
}

func removeVolumeCommand(d cmdutil.Deps) *cobra.Command {
	var f volumeFlags
	cmd := &cobra.Command{
		Use:   "rm [AGENT] VOLUME",
		Short: "Remove an unused volume and its data",
		Long: `Remove a volume and its data. No task may use it.

AGENT is an ID, the beginning of an ID, or a host name. The volume of a project or a run needs none.`,
		Example: "  mezzo volumes rm shop_data\n  mezzo volumes rm host1 mysql --login=marathon",
		Args:    cmdutil.ArgCount("AGENT or VOLUME: `mezzo volumes` lists them", 1, 2),
	}
	f.addOwner(cmd)
	cmd.Flags().StringVar(&f.kind, "kind", "", "`kind` of the volume, persistent or docker; needed only if both have the name")
	force := cmd.Flags().Bool("force", false,
		"forget a volume whose agent is away, or delete that of a replica that is down; its tasks then start with an empty one")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		if len(args) == 1 {
			return removeByName(ctx, op, args[0], *force)
		}
		a, err := resolve.FindAgent(ctx, op, args[0])
		if err != nil {
			return err
		}
		role, principal, err := f.owner(ctx, op)
		if err != nil {
			return err
		}
		owned := projectVolumes(ctx, op, services.Scope{})
		ofOther := func(v services.Volume) bool { return v.Team != role || v.Team != teams.Of(principal) }
		if known, err := removeOldCopy(ctx, op, slices.DeleteFunc(slices.Clone(owned), ofOther), args[1], a, *force); known {
			return err
		}
		ref := &agent.Call_RemoveVolume{Name: &args[1], Role: &role, Principal: &principal}
		persistent, err := persistentToRemove(ctx, op, a, ref, f.kind)
		if err != nil {
			return err
		}
		if persistent != nil {
			return destroyPersistent(ctx, op, persistent)
		}
		// Its project must forget the volume too, or its services would wait for it forever.
		if own := findProjectVolume(owned, a.ID, role, principal, args[1]); own != nil {
			return Remove(ctx, op, *own, *force)
		}
		_, err = op.AgentClient(a).Call(ctx, &agent.Call{Type: agent.Call_REMOVE_VOLUME.Enum(), RemoveVolume: ref})
		return err
	})
}

// projectVolumes returns the volumes of projects. It returns none if the master has no services, or the user may not see them.
func projectVolumes(ctx context.Context, op *cmdutil.Operator, scope services.Scope) []services.Volume {
	list, err := op.Services().Volumes(ctx, scope)
	if cmdutil.WarnIfIncomplete(op, err) != nil {
		return nil
	}
	return list.Volumes
}

func findProjectVolume(list []services.Volume, agentID, role, principal, name string) *services.Volume {
	for i, v := range list {
		if v.AgentID == agentID && v.Team == role && v.Team == teams.Of(principal) && v.Name == name {
			return &list[i]
		}
	}
	return nil
}

// removeByName deletes the volume of a project, or an old copy of one.
func removeByName(ctx context.Context, op *cmdutil.Operator, name string, force bool) error {
	list, err := op.Services().Volumes(ctx, services.Scope{})
	if err != nil {
		return err
	}
	if known, err := removeOldCopy(ctx, op, list.Volumes, name, nil /* on */, force); known {
		return err
	}
	found := slices.DeleteFunc(list.Volumes, func(v services.Volume) bool { return v.Name != name })
	switch len(found) {
	case 0:
		return fmt.Errorf("your team has no volume %q; for other volumes, name the agent first. `mezzo volumes` lists all", name)
	case 1:
		return Remove(ctx, op, found[0], force)
	}
	return fmt.Errorf("volume %s exists in the teams %s and %s; choose one with --team", name, found[0].Team, found[1].Team)
}

// Remove deletes a project's volume, with its data.
func Remove(ctx context.Context, op *cmdutil.Operator, v services.Volume, force bool) error {
	return commandVolume(ctx, op, services.Command{Scope: v.Scope, Verb: services.RemoveVolume, Volume: v.Name, Force: force})
}
