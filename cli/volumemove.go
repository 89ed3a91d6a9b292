package cli

import (
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/accounts"
	"mezzo/api/backup"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/services"
	"mezzo/api/views"
	"mezzo/cli/volume"
	"mezzo/client"
)

// kindProject is the kind of a Docker volume that services use.
const kindProject = "project"

// volumeFlags say whose volume a command means.
type volumeFlags struct{ role, principal, kind string }

func (f *volumeFlags) addOwner(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.role, "role", "", "`role` that the volume belongs to")
	cmd.Flags().StringVar(&f.principal, "principal", "", "`principal` that the volume belongs to")
}

func (f *volumeFlags) matches(v backup.Volume) bool {
	return (f.role == "" || f.role == v.Role) && (f.principal == "" || f.principal == v.Principal) &&
		(f.kind == "" || (f.kind == kindPersistent) == v.Persistent)
}

func archivePath(v backup.Volume) string { return backup.VolumePath + "?" + v.Query() }

// adviseArchive explains the answer of a server that lacks backup.VolumePath. Other errors may have the names of a tenant's
// files, so it removes control characters.
func adviseArchive(err error) error {
	if s, ok := errors.AsType[*client.Error](err); ok && s.Status == http.StatusNotFound && strings.HasPrefix(s.Message, "no page") {
		return errors.New("this needs a direct connection to the agent, and an agent of this release")
	}
	if text := err.Error(); text != oneLine(text) {
		return untrusted(err)
	}
	return err
}

func exportVolumeCommand(d Deps) *cobra.Command {
	var f volumeFlags
	var lock fileLock
	cmd := &cobra.Command{
		Use:   "export [AGENT] VOLUME FILE",
		Short: "Write the files of a volume to a .tar.gz",
		Long: `Write the files of a volume to a .tar.gz, with their owners and modes. No task may use the volume.
The file appears when it is complete and checked. FILE may be -.

The volume of a project needs no AGENT.`,
		Example: "  mezzo down shop/db && mezzo volumes export shop_data data.tar.gz\n  mezzo volumes export host1 pgdata pgdata.tar.gz",
		Args:    argCount("VOLUME or FILE: `mezzo volumes` lists the volumes", 2, 3),
	}
	f.addOwner(cmd)
	cmd.Flags().StringVar(&f.kind, "kind", "", "`kind` of the volume, persistent or docker; needed only if both have the name")
	live := cmd.Flags().Bool("live", false, "export although tasks use the volume; not for databases")
	lock.addWriteFlags(cmd)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		path := args[len(args)-1]
		a, v, err := volumeToExport(ctx, op, f, args[:len(args)-1])
		if err != nil {
			return err
		}
		v.Live = *live
		var size int64
		err = lock.write(d, path, func(w io.Writer) error {
			return op.agentClient(a).Download(ctx, client.Request{Path: archivePath(v)}, func(body io.Reader) error {
				content, err := gzip.NewReader(io.TeeReader(op.counting(body, "received"), w))
				if err == nil {
					size, err = io.Copy(io.Discard, content)
				}
				if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
					return errors.New("the connection to the agent broke: try again")
				}
				return err
			})
		})
		if err != nil {
			return fmt.Errorf("volume %s was not exported: %w", v.Name, adviseArchive(err))
		}
		if o.json() && path != "-" {
			return op.printAny(map[string]any{"name": v.Name, "role": v.Role, "principal": v.Principal, "agent_id": a.ID, "bytes": size})
		}
		op.progress("exported %s of volume %s on %s", mib(float64(size)/(1<<20)), v.Name, a.Host)
		return nil
	})
}

// volumeToExport returns the one volume that [AGENT] VOLUME and the flags name.
func volumeToExport(
	ctx context.Context, op *operator, f volumeFlags, args []string,
) (a *views.Agent, v backup.Volume, err error) {
	name := args[len(args)-1]
	var found []backup.Volume
	if len(args) == 1 {
		owned := projectVolumes(ctx, op, services.Scope{Principal: f.principal, Role: f.role})
		owned = slices.DeleteFunc(owned, func(v services.Volume) bool { return v.Name != name || v.AgentID == "" })
		if len(owned) == 0 {
			return nil, v, fmt.Errorf("no project of yours has a volume %q; for others, name the agent that `mezzo volumes` shows", name)
		}
		if owned[0].Lost {
			return nil, v, fmt.Errorf("volume %s is on %s, which is away", name, owned[0].Host)
		}
		for _, one := range owned {
			found = append(found, backup.Volume{Name: name, Role: one.Role, Principal: one.Principal})
		}
		a, err = findAgent(ctx, op, owned[0].AgentID)
	} else if a, err = findAgent(ctx, op, args[0]); err == nil {
		found, err = volumesOn(ctx, op, a)
		found = slices.DeleteFunc(found, func(v backup.Volume) bool { return v.Name != name || !f.matches(v) })
	}
	switch {
	case err != nil:
		return nil, v, err
	case len(found) == 0:
		return nil, v, fmt.Errorf("the agent has no such volume %q: `mezzo volumes` lists them", name)
	case len(found) > 1:
		return nil, v, fmt.Errorf("%d volumes are named %q: choose one with --role, --principal or --kind", len(found), name)
	}
	return a, found[0], nil
}

// volumesOn returns the volumes of an agent, of both kinds.
func volumesOn(ctx context.Context, op *operator, a *views.Agent) (all []backup.Volume, err error) {
	persistent, err := persistentOn(ctx, op, a)
	if err != nil {
		return nil, err
	}
	for _, v := range persistent {
		all = append(all, backup.Volume{Name: v.Name, Role: v.Role, Principal: v.Principal, Persistent: true})
	}
	resp, err := op.agentClient(a).Call(ctx, &agent.Call{Type: agent.Call_GET_VOLUMES.Enum()})
	for _, v := range resp.GetGetVolumes().GetVolumes() {
		all = append(all, backup.Volume{Name: v.GetName(), Role: v.GetRole(), Principal: v.GetPrincipal()})
	}
	return all, err
}

func importVolumeCommand(d Deps) *cobra.Command {
	f := volumeFlags{kind: kindProject}
	var lock fileLock
	cmd := &cobra.Command{
		Use:   "import AGENT VOLUME FILE",
		Short: "Create a volume from a .tar.gz",
		Long: `Create a volume on an agent from a .tar.gz. The volume appears only if the whole archive is intact, and
never replaces one that the agent has. FILE may be -.

The kind says what will use the volume:
  project      the services of mezzo up, which then run on this agent
  persistent   mezzo run -v VOLUME:/path
  docker       a framework's docker_volume`,
		Example: "  mezzo volumes import host2 shop_data data.tar.gz && mezzo up\n" +
			"  mezzo volumes import host2 pgdata pgdata.tar.gz --kind=persistent",
		Args: argCount("AGENT, VOLUME or FILE", 3, 3),
	}
	f.addOwner(cmd)
	cmd.Flags().StringVar(&f.kind, "kind", f.kind, "`kind` of the volume: project, persistent or docker")
	force := cmd.Flags().Bool("force", false, "give up a project's copy on an agent that is away, although a task may still use it")
	size := cmd.Flags().String("volume-size", "256MiB", "`amount` of disk reserved for a persistent volume; not a limit")
	lock.addReadFlags(cmd)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		a, err := findAgent(ctx, op, args[0])
		if err != nil {
			return err
		}
		file, err := lock.open(d, args[2])
		if err != nil {
			return err
		}
		defer file.Close()
		to := volumeImport{op: op, agent: a, archive: op.counting(file, "sent")}
		to.Volume = backup.Volume{Name: args[1], Role: f.role, Principal: f.principal}
		switch f.kind {
		case kindProject:
			err = to.project(ctx, *force)
		case kindPersistent:
			err = to.persistent(ctx, *size)
		case kindDocker:
			to.Role = cmp.Or(to.Role, "*")
			if err = to.defaultPrincipal(ctx); err == nil {
				err = to.send(ctx)
			}
		default:
			err = fmt.Errorf("--kind %q: want %s, %s or %s", f.kind, kindProject, kindPersistent, kindDocker)
		}
		if err != nil {
			return err
		}
		if o.json() {
			return op.printAny(map[string]any{"name": to.Name, "role": to.Role, "principal": to.Principal, "agent_id": a.ID})
		}
		op.progress("imported volume %s of role %s on %s", to.Name, to.Role, a.Host)
		return nil
	})
}

// volumeImport is one run of `mezzo volumes import`.
type volumeImport struct {
	backup.Volume
	op      *operator
	agent   *views.Agent
	archive io.Reader
}

func (i *volumeImport) defaultPrincipal(ctx context.Context) (err error) {
	if i.Principal == "" {
		i.Principal, err = ownPrincipal(ctx, i.op)
	}
	return err
}

// ownPrincipal returns the principal that owns what the user creates.
func ownPrincipal(ctx context.Context, op *operator) (string, error) {
	var me accounts.Identity
	err := op.exchange(ctx, "/whoami", nil, &me)
	return cmp.Or(me.Principal, me.LocalUser), err
}

// send uploads the archive. It may take any time as long as the agent is alive.
func (i *volumeImport) send(ctx context.Context) error {
	if err := i.op.agentClient(i.agent).Upload(ctx, client.Request{
		Method: http.MethodPut, Path: archivePath(i.Volume), Header: http.Header{"Content-Type": {"application/gzip"}}, Stream: i.archive,
	}); err != nil {
		return fmt.Errorf("import volume %s: %w", i.Name, adviseArchive(err))
	}
	return nil
}

// project imports a volume, and ties its services to the agent.
func (i *volumeImport) project(ctx context.Context, force bool) error {
	command, err := useCommand(ctx, i.op, services.Scope{Principal: i.Principal, Role: i.Role}, i.agent, i.Name)
	if err != nil {
		return err
	}
	command.Force, command.DryRun = force, true
	plan, err := i.op.services().Do(ctx, command)
	if err != nil {
		return err
	}
	i.Role, i.Principal = plan.Role, plan.Principal
	if err := i.send(ctx); err != nil {
		return err
	}
	command.DryRun = false
	if err := useVolume(ctx, i.op, command); err != nil {
		return fmt.Errorf("the data is on the agent, but services don't use it until `mezzo volumes use` succeeds: %w", err)
	}
	return nil
}

// persistent imports a volume, and then creates it as `mezzo run` would. In this order no task finds it empty.
func (i *volumeImport) persistent(ctx context.Context, size string) error {
	sizeMiB, err := parseMiB("--volume-size", size)
	if err != nil {
		return err
	}
	if err := i.defaultPrincipal(ctx); err != nil {
		return err
	}
	i.Role, i.Persistent = cmp.Or(i.Role, i.Principal, anonymousVolumeRole), true
	reservation, created := volume.New(i.Name, i.Role, i.Principal, sizeMiB)
	id := &v1.AgentID{Value: &i.agent.ID}
	_, err = i.op.call(ctx, &master.Call{Type: master.Call_RESERVE_RESOURCES.Enum(), ReserveResources: &master.Call_ReserveResources{
		AgentId: id, Resources: []*v1.Resource{reservation},
	}})
	if err != nil {
		return fmt.Errorf("reserve disk for the volume, which needs the access level operator and a free disk: %w", err)
	}
	if err := i.sendAndCreate(ctx, created); err != nil {
		_, undoErr := i.op.call(context.WithoutCancel(ctx), &master.Call{
			Type:               master.Call_UNRESERVE_RESOURCES.Enum(),
			UnreserveResources: &master.Call_UnreserveResources{AgentId: id, Resources: []*v1.Resource{reservation}},
		})
		return errors.Join(err, undoErr)
	}
	return nil
}

func (i *volumeImport) sendAndCreate(ctx context.Context, created *v1.Resource) error {
	if err := i.send(ctx); err != nil {
		return err
	}
	_, err := i.op.call(ctx, &master.Call{Type: master.Call_CREATE_VOLUMES.Enum(), CreateVolumes: &master.Call_CreateVolumes{
		AgentId: &v1.AgentID{Value: &i.agent.ID}, Volumes: []*v1.Resource{created},
	}})
	if err != nil {
		return fmt.Errorf("create the volume: %w; if `mezzo volumes` shows %s, remove that and import again", err, backup.ImportName(i.Name))
	}
	return nil
}

// useCommand returns the command that ties a volume of a project to an agent.
func useCommand(
	ctx context.Context, op *operator, scope services.Scope, a *views.Agent, name string,
) (services.Command, error) {
	list, err := op.services().Volumes(ctx, scope)
	if err != nil {
		return services.Command{}, err
	}
	known := slices.DeleteFunc(list.Volumes, func(v services.Volume) bool { return v.Name != name })
	scope.Project = services.ProjectOfVolume(name)
	if len(known) > 1 {
		return services.Command{}, fmt.Errorf("volume %s exists in the roles %s and %s: add --role", name, known[0].Role, known[1].Role)
	} else if len(known) == 1 {
		scope = known[0].Scope
	}
	return services.Command{Scope: scope, Verb: services.UseVolume, Volume: name, Agent: a.ID}, nil
}

func useVolume(ctx context.Context, op *operator, command services.Command) error {
	plan, err := op.services().Do(ctx, command)
	if err != nil {
		return err
	}
	for _, warning := range plan.Warnings {
		op.progress("%s", oneLine(warning))
	}
	return nil
}

func useVolumeCommand(d Deps) *cobra.Command {
	var f volumeFlags
	cmd := &cobra.Command{
		Use:   "use AGENT VOLUME",
		Short: "Make services use the copy of a volume that an agent has",
		Long: `Make services use the copy of a volume that an agent has, as an import does. No task may use the volume.
Other copies stay until you remove them.`,
		Example: "  mezzo volumes use host1 shop_data",
		Args:    argCount("AGENT or VOLUME: `mezzo volumes` lists them", 2, 2),
	}
	f.addOwner(cmd)
	force := cmd.Flags().Bool("force", false, "give up the copy on an agent that is away, although a task may still use it")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, _ *options, args []string) error {
		f.kind = kindDocker
		if f.principal == "" {
			var err error
			if f.principal, err = ownPrincipal(ctx, op); err != nil {
				return err
			}
		}
		a, v, err := volumeToExport(ctx, op, f, args)
		if err != nil {
			return err
		}
		command, err := useCommand(ctx, op, services.Scope{Principal: cmp.Or(v.Principal, services.Anonymous), Role: v.Role}, a, v.Name)
		if err != nil {
			return err
		}
		command.Force = *force
		return useVolume(ctx, op, command)
	})
}
