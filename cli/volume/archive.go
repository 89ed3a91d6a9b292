package volume

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/lockedfile"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// kindProject is the kind of a Docker volume that services use.
const kindProject = "project"

// volumeFlags say whose volume a command means, if it is not the team's.
type volumeFlags struct{ role, principal, kind string }

func (f *volumeFlags) addOwner(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.principal, "login", "", "use a volume of the `account` of a program such as Marathon, instead of a team's")
	cmd.Flags().StringVar(&f.role, "role", "", "`role` of a framework's volume (default *)")
	_ = cmd.Flags().MarkHidden("role") // `mezzo volumes` shows it, and docs/reference/scheduler-api.md explains it
}

// owner returns the role and the principal of the volume that the flags mean.
func (f *volumeFlags) owner(ctx context.Context, op *cmdutil.Operator) (role, principal string, err error) {
	principal = f.principal
	if principal == "" {
		principal, err = op.Owner(ctx)
	}
	if f.role != "" && f.principal == "" && teams.Of(principal) != "" && teams.Of(principal) != f.role {
		principal = "" // that of a framework without a login
	}
	return cmp.Or(f.role, teams.Of(principal), "*"), principal, err
}

func (f *volumeFlags) matches(v backup.Volume) bool {
	return (f.role == "" || f.role == v.Role) && (f.principal == "" || f.principal == v.Principal) &&
		(f.kind == "" || (f.kind == kindPersistent) == v.Persistent)
}

func archivePath(v backup.Volume) string { return backup.VolumePath + "?" + v.Query() }

// cleanArchiveError removes control characters from an agent's error, which may have the names of a tenant's files.
func cleanArchiveError(err error) error {
	if text := err.Error(); text != output.OneLine(text) {
		return output.Untrusted(err)
	}
	return err
}

// showCurrentName replaces the name under which an agent stores a renamed volume in the text of that agent's error.
func showCurrentName(err error, stored, current string) error {
	if stored == current {
		return err
	}
	return failure.Of(err).Errorf("%s",
		strings.ReplaceAll(errs.Text(err), fmt.Sprintf("volume %q", stored), fmt.Sprintf("volume %q", current)))
}

func exportVolumeCommand(d cmdutil.Deps) *cobra.Command {
	var f volumeFlags
	var lock lockedfile.Lock
	cmd := &cobra.Command{
		Use:   "export [AGENT] VOLUME FILE",
		Short: "Write the files of a volume to a .tar.gz",
		Long: `Write the files of a volume to a .tar.gz, with their owners and modes. No task may use the volume.
The file appears when it is complete and checked. FILE may be -.

The volume of a project needs no AGENT.`,
		Example: "  mezzo down shop/db && mezzo volumes export shop_data data.tar.gz\n  mezzo volumes export host1 pgdata pgdata.tar.gz",
		Args:    cmdutil.ArgCount("VOLUME or FILE: `mezzo volumes` lists the volumes", 2, 3),
	}
	f.addOwner(cmd)
	cmd.Flags().StringVar(&f.kind, "kind", "", "`kind` of the volume, persistent or docker; needed only if both have the name")
	live := cmd.Flags().Bool("live", false, "export although tasks use the volume; not for databases")
	lock.AddWriteFlags(cmd)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		path := args[len(args)-1]
		a, v, err := volumeToExport(ctx, op, f, args[:len(args)-1])
		if err != nil {
			return err
		}
		v.Live = *live
		request, stored := client.Request{Path: archivePath(v)}, v.Name
		v.Name = args[len(args)-2] // The agent knows a renamed volume by its first name.
		var size int64
		err = lock.Write(d, path, func(w io.Writer) error {
			return op.AgentClient(a).Download(ctx, request, func(body io.Reader) error {
				content, err := gzip.NewReader(bufio.NewReaderSize(io.TeeReader(op.Counting(body, "received"), w), 64<<10))
				if err == nil {
					size, err = io.Copy(io.Discard, content)
				}
				if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
					return failure.Unavailable.Errorf("the connection to the agent broke: try again")
				}
				return err
			})
		})
		if err != nil {
			return fmt.Errorf("volume %s was not exported: %w", v.Name, showCurrentName(cleanArchiveError(err), stored, v.Name))
		}
		if o.JSON() && path != "-" {
			return op.PrintAny(movedVolume(a, v, size))
		}
		op.Progress("exported %s of volume %s on %s", readable.MiB(float64(size)/(1<<20)), v.Name, a.Host)
		return nil
	})
}

// volumeResult is the JSON of an export or an import.
type volumeResult struct {
	Name    string `json:"name"`
	Team    string `json:"team,omitempty"`
	Login   string `json:"login,omitempty"` // with Role, the owner of a volume that belongs to no team
	Role    string `json:"role,omitempty"`
	AgentID string `json:"agent_id"`
	Bytes   int64  `json:"bytes,omitempty"` // of an export
}

func movedVolume(a *views.Agent, v backup.Volume, size int64) volumeResult {
	r := volumeResult{Name: v.Name, Team: teams.Of(v.Principal), AgentID: a.ID, Bytes: size}
	if r.Team == "" {
		r.Login, r.Role = v.Principal, v.Role
	}
	return r
}

// volumeToExport returns the one volume that [AGENT] VOLUME and the flags name.
func volumeToExport(
	ctx context.Context, op *cmdutil.Operator, f volumeFlags, args []string,
) (a *views.Agent, v backup.Volume, err error) {
	name := args[len(args)-1]
	var found []backup.Volume
	if len(args) == 1 {
		var list *services.Volumes
		if list, err = ownVolumes(ctx, op, name); err != nil {
			return nil, v, err
		}
		if err := resolve.CheckVolumeName(list, name); err != nil {
			return nil, v, err
		}
		owned := slices.DeleteFunc(list.Volumes, func(v services.Volume) bool { return !resolve.NamesVolume(v, name) || v.AgentID == "" })
		if len(owned) == 0 {
			return nil, v, failure.NotFound.Errorf(
				"no project of your team has a volume %q; for others, name the agent that `mezzo volumes` shows", name)
		}
		if owned[0].Lost {
			return nil, v, failure.Unavailable.Errorf("volume %s is on %s, which is away", name, owned[0].Host)
		}
		for _, one := range owned {
			found = append(found, backup.Volume{Name: resolve.StoredName(one), Role: one.Team, Principal: teams.Principal(one.Team)})
		}
		a, err = resolve.FindAgent(ctx, op, owned[0].AgentID)
	} else if a, err = resolve.FindAgent(ctx, op, args[0]); err == nil {
		found, err = volumesOn(ctx, op, a)
		found = slices.DeleteFunc(found, func(v backup.Volume) bool { return !f.matches(v) })
		if err == nil {
			found, err = withCurrentName(ctx, op, found, name, f.principal == "" && f.role == "")
		}
	}
	switch {
	case err != nil:
		return nil, v, err
	case len(found) == 0:
		return nil, v, failure.NotFound.Errorf("the agent has no such volume %q: `mezzo volumes` lists them", name)
	case len(found) > 1:
		return nil, v, failure.Invalid.Errorf("%d volumes are named %q: choose one with --team, --login, --role or --kind", len(found), name)
	}
	return a, found[0], nil
}

// withCurrentName returns those of an agent's volumes that users know by a name. It fails if that is only a former name. With
// ownTeam, it leaves out the volumes of other teams than the current one.
func withCurrentName(
	ctx context.Context, op *cmdutil.Operator, all []backup.Volume, name string, ownTeam bool,
) (found []backup.Volume, former error) {
	list, err := op.Services().Volumes(ctx, services.Scope{Team: output.OrEmpty(!ownTeam, services.AllTeams)})
	if err != nil && list == nil { // A program's login sees no services, and an export must also work while they are unavailable.
		list = &services.Volumes{}
	}
	current := map[[2]string]string{} // by team and stored name
	for _, v := range list.Volumes {
		current[[2]string{v.Team, v.StoredName}] = v.Name
	}
	for _, old := range allCopies(list) {
		current[[2]string{old.Team, old.StoredName}] = old.Name
	}
	for _, v := range all {
		shown := v.Name
		if !v.Persistent {
			shown = cmp.Or(current[[2]string{teams.Of(v.Principal), v.Name}], v.Name)
		}
		if shown == name {
			found = append(found, v)
		}
	}
	if ownTeam {
		if found, err = withoutOtherTeams(ctx, op, found, list); err != nil {
			return nil, err
		}
	}
	if len(found) == 0 {
		return nil, resolve.CheckVolumeName(list, name)
	}
	return found, nil
}

// withoutOtherTeams removes the volumes of other teams, and also those of frameworks if the user has chosen a team. own has the volumes
// of the current team, which spares a request for its name.
func withoutOtherTeams(ctx context.Context, op *cmdutil.Operator, all []backup.Volume, own *services.Volumes) ([]backup.Volume, error) {
	team := op.ChosenTeam()
	if team == "" && len(own.Volumes) > 0 && !own.NoTeam {
		team = own.Volumes[0].Team
	} else if team == "" {
		me, err := op.Identity(ctx)
		if err != nil {
			return nil, err
		}
		team = me.Team
	}
	return slices.DeleteFunc(all, func(v backup.Volume) bool {
		owner := teams.Of(v.Principal)
		return owner != team && (owner != "" || op.ChosenTeam() != "")
	}), nil
}

// volumesOn returns the volumes of an agent, of both kinds.
func volumesOn(ctx context.Context, op *cmdutil.Operator, a *views.Agent) (all []backup.Volume, err error) {
	persistent, err := persistentOn(ctx, op, a)
	if err != nil {
		return nil, err
	}
	for _, v := range persistent {
		all = append(all, backup.Volume{Name: v.Name, Role: v.Role, Principal: v.Principal, Persistent: true})
	}
	resp, err := op.AgentClient(a).Call(ctx, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
	for _, v := range resp.GetGetVolumes().GetVolumes() {
		all = append(all, backup.Volume{Name: v.GetName(), Role: v.GetRole(), Principal: v.GetPrincipal()})
	}
	return all, err
}

func importVolumeCommand(d cmdutil.Deps) *cobra.Command {
	f := volumeFlags{kind: kindProject}
	var lock lockedfile.Lock
	cmd := &cobra.Command{
		Use:   "import AGENT VOLUME FILE|DIRECTORY",
		Short: "Create a volume from a .tar.gz or a directory",
		Long: `Create a volume on an agent from a .tar.gz. The volume appears only if the whole archive is intact, and
never replaces one that the agent has. FILE may be -. A DIRECTORY is copied with its owners and modes; the
import fails if its files change meanwhile.

The kind says what will use the volume:
  project      services, and mezzo run -v VOLUME:/path, which then run on this agent
  persistent   tasks that mount it as a persistent volume
  docker       tasks that name it as a docker_volume`,
		Example: "  mezzo volumes import host2 shop_data data.tar.gz && mezzo up\n" +
			"  mezzo volumes import host2 shop_dir.pg ./pg\n" +
			"  mezzo volumes import host2 pgdata pgdata.tar.gz --kind=persistent",
		Args: cmdutil.ArgCount("AGENT, VOLUME or FILE", 3, 3),
	}
	f.addOwner(cmd)
	cmd.Flags().StringVar(&f.kind, "kind", f.kind, "`kind` of the volume: project, persistent or docker")
	force := cmd.Flags().Bool("force", false, "give up a project's copy on an agent that is away, although a task may still use it")
	size := cmd.Flags().String("volume-size", "256MiB", "`amount` of disk reserved for a persistent volume; not a limit")
	lock.AddReadFlags(cmd)
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		a, err := resolve.FindAgent(ctx, op, args[0])
		if err != nil {
			return err
		}
		var file io.ReadCloser
		explain := func(err error) error { return err }
		if info, statErr := os.Stat(args[2]); statErr == nil && info.IsDir() {
			archive := produce(func(w io.Writer) error { return packDirectory(w, args[2]) })
			file, explain = archive, archive.finish
		} else if file, err = lock.Open(d, args[2]); err != nil {
			return err
		}
		defer file.Close()
		to := volumeImport{op: op, agent: a, archive: op.Counting(file, "sent")}
		to.Name = args[1]
		if to.Role, to.Principal, err = f.owner(ctx, op); err != nil {
			return err
		}
		switch f.kind {
		case kindProject:
			err = to.project(ctx, *force)
		case kindPersistent:
			err = to.persistent(ctx, *size)
		case kindDocker:
			err = to.docker(ctx)
		default:
			err = failure.Invalid.Errorf("--kind %q: want %s, %s or %s", f.kind, kindProject, kindPersistent, kindDocker)
		}
		if err := explain(err); err != nil {
			return err
		}
		if o.JSON() {
			return op.PrintAny(movedVolume(a, to.Volume, 0))
		}
		op.Progress("imported volume %s of %s on %s", to.Name, teams.Describe(to.Principal), a.Host)
		return nil
	})
}

// volumeImport is one run of `mezzo volumes import`.
type volumeImport struct {
	backup.Volume
	op      *cmdutil.Operator
	agent   *views.Agent
	archive io.Reader
}

// send uploads the archive. It may take any time as long as the agent is alive. stored is the volume's name on the agent.
func (i *volumeImport) send(ctx context.Context, stored string) error {
	onAgent := i.Volume
	onAgent.Name = stored
	if err := i.op.AgentClient(i.agent).Upload(ctx, client.Request{
		Method: http.MethodPut, Path: archivePath(onAgent), Header: http.Header{"Content-Type": {"application/gzip"}}, Stream: i.archive,
	}); err != nil {
		return fmt.Errorf("import volume %s: %w", i.Name, showCurrentName(cleanArchiveError(err), stored, i.Name))
	}
	return nil
}

// project imports a volume, and ties its services to the agent.
func (i *volumeImport) project(ctx context.Context, force bool) error {
	command, stored, err := useCommand(ctx, i.op, i.agent, i.Name)
	if err != nil {
		return err
	}
	command.Force, command.DryRun = force, true
	plan, err := i.op.Services().Do(ctx, command)
	if err != nil {
		return err
	}
	i.Role, i.Principal = plan.Team, teams.Principal(plan.Team)
	if err := i.send(ctx, stored); err != nil {
		return err
	}
	command.DryRun = false
	if err := commandVolume(ctx, i.op, command); err != nil {
		return fmt.Errorf("the data is on the agent, but services don't use it until `mezzo volumes use` succeeds: %w", err)
	}
	return nil
}

// docker imports a volume that no service gets. A team's volume must not take the former name of another one.
func (i *volumeImport) docker(ctx context.Context) error {
	owned, err := volumesOfOwner(ctx, i.op, i.Role, i.Principal)
	if err != nil {
		return err
	}
	if err := resolve.CheckVolumeName(owned, i.Name); err != nil {
		return err
	}
	return i.send(ctx, i.Name)
}

// persistent imports a volume, and then creates it. In this order no task finds it empty.
func (i *volumeImport) persistent(ctx context.Context, size string) error {
	sizeMiB, err := cmdutil.ParseMiB("--volume-size", size)
	if err != nil {
		return err
	}
	if teams.Of(i.Principal) != "" { // Only a login can reserve disk, and only in its own name.
		var me accounts.Identity
		if err := i.op.Exchange(ctx, "/whoami", nil, &me); err != nil {
			return err
		}
		i.Role, i.Principal = "*", cmp.Or(me.Principal, me.LocalUser, "volumes")
	}
	if i.Role == "*" { // disk can't be reserved for that one
		i.Role = i.Principal
	}
	i.Persistent = true
	reservation, created := newPersistent(i.Name, i.Role, i.Principal, sizeMiB)
	id := &v1.AgentID{Value: &i.agent.ID}
	_, err = i.op.Call(ctx, &master.Call{Type: master.Call_RESERVE_RESOURCES.Enum(), ReserveResources: &master.Call_ReserveResources{
		AgentId: id, Resources: []*v1.Resource{reservation},
	}})
	if err != nil {
		return fmt.Errorf("reserve disk for the volume, which needs the access level operator and a free disk: %w", err)
	}
	if err := i.sendAndCreate(ctx, created); err != nil {
		_, undoErr := i.op.Call(context.WithoutCancel(ctx), &master.Call{
			Type:               master.Call_UNRESERVE_RESOURCES.Enum(),
			UnreserveResources: &master.Call_UnreserveResources{AgentId: id, Resources: []*v1.Resource{reservation}},
		})
		return errors.Join(err, undoErr)
	}
	return nil
}

func (i *volumeImport) sendAndCreate(ctx context.Context, created *v1.Resource) error {
	if err := i.send(ctx, i.Name); err != nil {
		return err
	}
	_, err := i.op.Call(ctx, &master.Call{Type: master.Call_CREATE_VOLUMES.Enum(), CreateVolumes: &master.Call_CreateVolumes{
		AgentId: &v1.AgentID{Value: &i.agent.ID}, Volumes: []*v1.Resource{created},
	}})
	if err != nil {
		return fmt.Errorf("create the volume: %w; if `mezzo volumes` shows %s, remove that and import again", err, backup.ImportName(i.Name))
	}
	return nil
}

// useCommand returns the command that ties a volume of a project to an agent, and the name under which agents store the volume.
func useCommand(ctx context.Context, op *cmdutil.Operator, a *views.Agent, name string) (_ services.Command, stored string, err error) {
	var scope services.Scope
	list, err := op.Services().Volumes(ctx, scope)
	if err != nil {
		return services.Command{}, "", err
	}
	known := slices.DeleteFunc(list.Volumes, func(v services.Volume) bool { return !resolve.NamesVolume(v, name) })
	scope.Project = services.ProjectOfVolume(name)
	stored = name
	if len(known) == 1 {
		scope, stored = known[0].Scope, resolve.StoredName(known[0])
	}
	return services.Command{Scope: scope, Verb: services.UseVolume, Volume: name, Agent: a.ID}, stored, nil
}

// commandVolume performs a command for a volume, and prints its warnings.
func commandVolume(ctx context.Context, op *cmdutil.Operator, command services.Command) error {
	plan, err := op.Services().Do(ctx, command)
	if err != nil {
		return err
	}
	for _, warning := range plan.Warnings {
		op.Progress("%s", output.OneLine(warning))
	}
	return nil
}

func useVolumeCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "use AGENT VOLUME",
		Short: "Make services use the copy of a volume that an agent has",
		Long: `Make services use the copy of a volume that an agent has, as an import does. No task may use the volume.
Other copies are kept until you remove them.`,
		Example: "  mezzo volumes use host1 shop_data",
		Args:    cmdutil.ArgCount("AGENT or VOLUME: `mezzo volumes` lists them", 2, 2),
	}
	force := cmd.Flags().Bool("force", false, "give up the copy on an agent that is away, although a task may still use it")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, _ *cmdutil.Options, args []string) error {
		role, principal, err := new(volumeFlags).owner(ctx, op)
		if err != nil {
			return err
		}
		a, _, err := volumeToExport(ctx, op, volumeFlags{role, principal, kindDocker}, args)
		if err != nil {
			return err
		}
		command, _, err := useCommand(ctx, op, a, args[1])
		if err != nil {
			return err
		}
		command.Force = *force
		return commandVolume(ctx, op, command)
	})
}
