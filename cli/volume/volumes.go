package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// Command returns `mezzo volumes`, which lists the volumes that the master knows, and asks their agents for the sizes.
func Command(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "volumes",
		Short: "List the volumes on agents; move, restore, export, remove or undelete one",
		Long: `List the volumes on agents, with their size, the age of their last good snapshot, and the
tasks that use them. SNAPSHOT says more than the age, such as "off" or "overdue", if a volume
could not be restored reliably. NOTE shows errors and moves in progress.

Volumes come from mezzo up and mezzo run -v NAME:/path. They remain after the tasks have
ended, until you remove them. For a disconnected agent, only the volumes of your projects
are listed. docs/reference/scheduler-api.md describes the kinds that other schedulers create.

The list also shows copies that no service uses: deleted volumes, old copies of moves and restores,
and data that the masters have no record of. docs/guides/data.md says what to do with them.

--all adds the other teams that you may see, unless --team names one. It also asks every agent
for the Docker volumes that belong to no project.`,
		Example: `  mezzo volumes
  mezzo volumes export shop_data data.tar.gz
  mezzo volumes rm shop_data
  mezzo volumes rm host1 mysql --login=marathon`,
		Args: cmdutil.NoArgs,
	}
	cmd.AddCommand(removeVolumeCommand(d), exportVolumeCommand(d), importVolumeCommand(d), useVolumeCommand(d), adoptVolumesCommand(d))
	cmd.AddCommand(undeleteVolumeCommand(d), purgeVolumeCommand(d))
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
	hasNewerCopy := false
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
		if v.Copy != nil {
			rows = append(rows, []string{
				v.Host, v.Name, v.Team, v.Copy.Words(false /* hasVolume */), amount, "", strings.Join(users, ", "), copyNote(d.Now(), v.Copy, v.Name),
			})
			continue
		}
		rows = append(rows, []string{
			v.Host + output.OrEmpty(v.State == views.VolumeLost, " (away)"), v.Name,
			cmp.Or(v.Team, output.TenantText(v.Principal, v.Role)), kind, amount,
			snapshotCell(d.Now(), &v), cmp.Or(strings.Join(users, ", "), unseen), volumeNote(&v),
		})
		for _, old := range v.OldCopies {
			hasNewerCopy = hasNewerCopy || old.Newer
			size := output.OrEmpty(old.Bytes > 0, readable.Bytes(old.Bytes))
			rows = append(rows, []string{old.Host, old.Name, v.Team, old.Words(true /* hasVolume */), size, "", "", copyNote(d.Now(), &old, v.Name)})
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
	if err := w.Flush(); err != nil || !hasNewerCopy {
		return err
	}
	fmt.Fprintln(d.Stderr, "mezzo: save newer data with `mezzo volumes export HOST COPY FILE`, and then run `mezzo volumes rm HOST COPY`")
	return nil
}

// copyNote returns what the user should know about a copy of a volume.
func copyNote(now time.Time, old *views.OldCopy, volume string) string {
	switch old.Kind {
	case views.CopyDeleted:
		return "can be undeleted until " + output.TimestampText(old.Expires)
	case views.CopyUnclaimed:
		return "no service gets it" + output.OrEmpty(!old.Written.IsZero(), "; last written "+readable.Ago(now, old.Written))
	default:
		return strings.TrimSpace("set aside "+readable.Ago(now, old.SetAside)) + output.OrEmpty(old.Newer, "; has NEWER DATA than "+volume)
	}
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
	pinned := output.OrEmpty(v.Pinned, "pinned: a drain does not move it")
	notes := []string{pinned, v.Activity, advice, failure}
	return strings.Join(slices.DeleteFunc(notes, func(s string) bool { return s == "" }), "; ")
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
			problems[i] = failure.Unavailable.Errorf("it does not answer the leader")
			return
		}
		answers[i], problems[i] = op.AgentClient(&agents[i]).Call(ctx, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
	})
	for i, a := range agents {
		if problems[i] != nil {
			op.Progress("volumes of agent %s: %v", output.OneLine(a.Host), problems[i])
		}
		if problems[i] != nil && others && !errors.Is(problems[i], errs.Forbidden) { // otherwise only sizes are missing
			list.Incomplete = cmp.Or(list.Incomplete, "Some agents did not list their volumes.")
		}
		for _, v := range answers[i].GetGetVolumes().GetVolumes() {
			row := dockerVolume(&a, v)
			at := slices.IndexFunc(list.Items, func(o views.Volume) bool {
				return o.Resource == nil && o.Agent == a.ID && cmp.Or(o.StoredName, o.Name) == row.Name && o.Role == row.Role && o.Team == row.Team
			})
			text := strings.ToLower(strings.Join([]string{row.Name, row.Host, row.Role, string(row.State)}, " "))
			lacks := func(word string) bool { return !strings.Contains(text, word) }
			isOldCopy := slices.ContainsFunc(list.Items, func(o views.Volume) bool {
				isIt := func(old views.OldCopy) bool {
					return cmp.Or(old.StoredName, old.Name) == row.Name && (old.Agent == a.ID || old.Host == a.Host)
				}
				return o.Team == row.Team && (slices.ContainsFunc(o.OldCopies, isIt) || o.Copy != nil && isIt(*o.Copy))
			})
			selected := others && !team.Hides(row.Principal) && !slices.ContainsFunc(strings.Fields(strings.ToLower(filter)), lacks)
			if at >= 0 && list.Items[at].Copy != nil { // a framework's task may use it
				list.Items[at].UsedBy = row.UsedBy
			}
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
		Team: teams.Of(v.GetPrincipal()), Protection: views.VolumeOff, Unmanaged: true,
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
		Short: "Remove an unused volume, or a copy of one",
		Long: `Remove a volume. It must not be in use by a task.

The data of a project's or a run's volume is kept for seven days, and mezzo volumes undelete can
restore it. --purge frees its disk space at once. Other volumes, and copies that no service uses,
are always deleted at once.

AGENT is an ID, the beginning of an ID, or a host name. You can omit it for the volume of a project
or a run. If AGENT has a second copy of a volume, only that copy is deleted.`,
		Example: "  mezzo volumes rm shop_data\n  mezzo volumes rm shop_data --purge\n  mezzo volumes rm host1 mysql --login=marathon",
		Args:    cmdutil.ArgCount("AGENT or VOLUME: `mezzo volumes` lists them", 1, 2),
	}
	f.addOwner(cmd)
	cmd.Flags().StringVar(&f.kind, "kind", "", "`kind` of the volume, persistent or docker; needed only if both have the name")
	var how Removal
	cmd.Flags().BoolVar(&how.Purge, "purge", false, "free the disk space at once; this can't be undone")
	cmd.Flags().BoolVar(&how.Force, "force", false,
		"forget a volume whose agent is disconnected, or delete the volume of a replica that is down; its tasks then start with an empty one")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		if len(args) == 1 {
			return removeByName(ctx, op, args[0], how)
		}
		a, err := resolve.FindAgent(ctx, op, args[0])
		if err != nil {
			return err
		}
		role, principal, err := f.owner(ctx, op)
		if err != nil {
			return err
		}
		owned, err := volumesOfOwner(ctx, op, role, principal)
		if err != nil {
			return fmt.Errorf("nothing has changed, because the masters have not said whether %s is the volume of a project: %w", args[1], err)
		}
		copies := slices.DeleteFunc(allCopies(owned), func(old services.OldCopy) bool {
			isThere := old.AgentID == a.ID || old.Host == a.Host // The agent may have a new ID.
			return old.Name != args[1] || !isThere || old.Team != role || old.Team != teams.Of(principal)
		})
		if len(copies) > 0 && copies[0].Kind != services.Unclaimed {
			return removeCopy(ctx, op, copies[0], a.ID, how.Force)
		}
		ref := &agent.Call_RemoveVolume{Name: &args[1], Role: &role, Principal: &principal}
		persistent, err := persistentToRemove(ctx, op, a, ref, f.kind)
		if err != nil {
			return err
		}
		if persistent != nil {
			return destroyPersistent(ctx, op, persistent)
		}
		if len(copies) > 0 {
			ref.Name = new(cmp.Or(copies[0].StoredName, copies[0].Name))
		} else if err := resolve.CheckVolumeName(owned, args[1]); err != nil {
			return err
		}
		// Its project must forget the volume too, or its services would wait for it forever.
		if own := findProjectVolume(owned.Volumes, a.ID, role, principal, args[1]); own != nil && len(copies) == 0 {
			return Remove(ctx, op, []services.Volume{*own}, how)
		}
		_, err = op.AgentClient(a).Call(ctx, &agent.Call{Type: agent.Call_REMOVE_VOLUME.Enum(), RemoveVolume: ref})
		return err
	})
}

// volumesOfOwner returns what the masters know of an owner's volumes. That is nothing unless the owner is a team, and the masters run
// services.
func volumesOfOwner(ctx context.Context, op *cmdutil.Operator, role, principal string) (*services.Volumes, error) {
	if teams.Of(principal) != role {
		return &services.Volumes{}, nil
	}
	list, err := op.Services().Volumes(ctx, services.Scope{Team: role})
	if client.StatusOf(err) == http.StatusNotFound {
		return &services.Volumes{}, nil
	}
	return list, err
}

func findProjectVolume(list []services.Volume, agentID, role, principal, name string) *services.Volume {
	for i, v := range list {
		if v.AgentID == agentID && v.Team == role && v.Team == teams.Of(principal) && resolve.NamesVolume(v, name) {
			return &list[i]
		}
	}
	return nil
}

// ownVolumes returns the volumes of the current team, in which a command looks for a name. It fails if the user has no team.
func ownVolumes(ctx context.Context, op *cmdutil.Operator, name string) (*services.Volumes, error) {
	list, err := op.Services().Volumes(ctx, services.Scope{})
	if err == nil && list.NoTeam {
		return nil, resolve.NoTeamError(name)
	}
	return list, err
}

// removeByName deletes the volume of a project, or an old copy of one.
func removeByName(ctx context.Context, op *cmdutil.Operator, name string, how Removal) error {
	list, err := ownVolumes(ctx, op, name)
	if err != nil {
		return err
	}
	if err := resolve.CheckVolumeName(list, name); err != nil {
		return err
	}
	copies := slices.DeleteFunc(allCopies(list), func(old services.OldCopy) bool { return old.Name != name })
	found := slices.DeleteFunc(slices.Clone(list.Volumes), func(v services.Volume) bool { return v.Name != name })
	switch {
	case len(found) == 1:
		return Remove(ctx, op, found, how)
	case len(found) > 1:
		return resolve.NoTeamError(name)
	case len(copies) > 0 && copies[0].Kind == services.Unclaimed:
		return failure.Conflict.Errorf("%s is an unclaimed copy; `mezzo volumes rm %s %[1]s` deletes it permanently",
			name, output.ShellWord(copies[0].Host))
	case len(copies) > 0:
		return removeCopy(ctx, op, copies[0], "", how.Force)
	case slices.ContainsFunc(deletedCopies(list), func(old services.OldCopy) bool { return isCopyOf(old, name) }):
		return failure.Conflict.Errorf("volume %s is deleted already; `mezzo volumes purge %[1]s` frees its disk space", name)
	}
	return failure.NotFound.Errorf("your team has no volume %q; for other volumes, name the agent first. `mezzo volumes` lists all", name)
}

// removeCopy deletes a copy that the masters have set aside. agent is the ID of its agent, or empty.
func removeCopy(ctx context.Context, op *cmdutil.Operator, old services.OldCopy, agent string, force bool) error {
	if old.Kind == services.Deleted && !force {
		return purge(ctx, op, []services.OldCopy{old}, false /* detach */)
	}
	scope := services.Scope{Team: old.Team, Project: old.Project}
	return commandVolume(ctx, op, services.Command{Scope: scope, Verb: services.RemoveVolume, Volume: old.Name, Agent: agent, Force: force})
}
