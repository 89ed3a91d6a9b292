package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/builder"
	"mezzo/cli/compose"
	"mezzo/cli/engine"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/origin"
	"mezzo/internal/sorted"
	"mezzo/internal/tenantfs/tarball"
)

const adoptLong = `Copy the data of a project from Docker Compose to an agent, so that the first mezzo up finds it.
Run it in the directory of the Compose file, on the machine with Docker, after
docker compose stop. Don't use docker compose down: the command reads the containers.

It copies named and anonymous volumes, and the relative directories that services write to,
with their owners and modes. It changes nothing in Docker, so docker compose start undoes
the move. It needs no root.`

func adoptVolumesCommand(d cmdutil.Deps) *cobra.Command {
	var load compose.Options
	cmd := &cobra.Command{
		Use: "adopt AGENT", Short: "Copy the data of a project from Docker Compose", Long: adoptLong,
		Example: "  mezzo volumes adopt host1 --dry-run\n  docker compose stop && mezzo volumes adopt host1 && mezzo up",
		Args:    cmdutil.ArgCount(cmdutil.MissingAgent, 1, 1),
	}
	cmdutil.AddProjectFlags(cmd.Flags(), &load)
	planOnly := cmd.Flags().Bool("dry-run", false, "only list what would be copied; the containers may still run")
	resume := cmd.Flags().Bool("skip-existing", false, "leave the volumes that the cluster has as they are, to go on after a failure")
	sameProject := origin.AddFlag(cmd.Flags())
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		a, err := resolve.FindAgent(ctx, op, args[0])
		if err != nil {
			return err
		}
		if load, err = d.ComposeOptions(load); err != nil {
			return err
		}
		docker, copies, err := findCopies(ctx, d, op, load, *planOnly)
		if err != nil {
			return err
		}
		if !*sameProject {
			if err := confirmOrigin(ctx, d, op, load, *planOnly); err != nil {
				return err
			}
		}
		if copies, err = withoutExisting(ctx, op, copies, *resume); err != nil {
			return err
		}
		results := []volumeResult{}
		for _, c := range copies {
			if !o.JSON() {
				fmt.Fprintf(d.Stdout, "%s of %s -> %s\n", output.OneLine(c.mount.Destination), output.OneLine(c.container.Name), c.volume)
			}
			to := volumeImport{op: op, agent: a}
			if to.Name = c.volume; !*planOnly {
				archive := produce(func(w io.Writer) error { return docker.Pack(ctx, w, c.container, c.mount) })
				to.archive = op.Counting(archive, "sent")
				if err := archive.finish(to.project(ctx, false /* force */)); err != nil {
					return fmt.Errorf("volume %s: %w; to go on after a fix, add --skip-existing", c.volume, err)
				}
			}
			results = append(results, movedVolume(a, to.Volume, 0))
		}
		if o.JSON() {
			return op.PrintAny(results)
		} else if !*planOnly {
			op.Progress("copied %s to %s; `mezzo up` starts the project there", output.Counted(len(copies), "volume"), a.Host)
		}
		return nil
	})
}

// confirmOrigin asks before volumes are copied into a project that may be another application. A dry run only prints the question.
func confirmOrigin(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, load compose.Options, dryRun bool) error {
	problem, err := origin.DoubtOfCommand(ctx, op, load, compose.ProjectName(ctx, load), false /* deletes */)
	switch {
	case err != nil || problem == "":
		return err
	case dryRun:
		fmt.Fprintf(d.Stderr, "Question: %s; to go on, add %s\n", problem, origin.Flag)
		return nil
	}
	return cmdutil.Confirm(ctx, d, problem, origin.Prompt, origin.Flag)
}

// volumeCopy says where Docker has the files for one volume.
type volumeCopy struct {
	volume    string
	container *engine.Container
	mount     engine.Mount
}

// findEngine returns the docker or podman of this machine.
func findEngine(env func(string) string) (engine.Engine, error) {
	program, err := builder.Find(env)
	if err != nil || filepath.Base(program.Path) == "buildah" {
		return "", failure.Unsupported.Errorf("found no docker or podman; `mezzo volumes import AGENT VOLUME DIRECTORY` copies one directory")
	}
	return engine.Engine(program.Path), nil
}

// findCopies returns what to copy for the project of a Compose file, and prints what it leaves out.
func findCopies(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, load compose.Options, mayRun bool,
) (engine.Engine, []volumeCopy, error) {
	file, err := op.LoadProject(ctx, load)
	if err != nil {
		return "", nil, err
	}
	if file.Count(compose.Refused) > 0 {
		return "", nil, cmdutil.ReportCheck(d, file, cmdutil.RefusedKeys, false /* asJSON */)
	}
	docker, err := findEngine(d.Env)
	if err != nil {
		return "", nil, err
	}
	containers, err := docker.Containers(ctx, file.Project.Name)
	running := slices.IndexFunc(containers, func(c engine.Container) bool { return c.Running })
	switch {
	case err != nil:
		return "", nil, err
	case len(containers) == 0:
		return "", nil, failure.NotFound.Errorf("%s has no container of project %s; name another project with -p, "+
			"or after `docker compose down`, run `docker compose create`", string(docker), file.Project.Name)
	case running >= 0 && !mayRun:
		return "", nil, failure.Conflict.Errorf("container %s still runs, so a copy of its data could be damaged; "+
			"run `docker compose stop` first", output.OneLine(containers[running].Name))
	}
	copies, omitted := planCopies(&file.Project, containers)
	for _, text := range omitted {
		op.Progress("not copied: %s", output.OneLine(text))
	}
	return docker, copies, nil
}

// planCopies returns one source for each volume of p that the containers have, sorted by volume, and describes the data that
// stays behind.
func planCopies(p *spec.Project, containers []engine.Container) (copies []volumeCopy, omitted []string) {
	sources := map[string]volumeCopy{}
	for i := range containers {
		c := &containers[i]
		s := p.Service(c.Service)
		if s == nil {
			if len(c.Mounts) > 0 {
				omitted = append(omitted, fmt.Sprintf("what only %s mounts, because the file has no active service %s", c.Name, c.Service))
			}
			continue
		}
		for _, m := range c.Mounts {
			name, why := volumeFor(p.Name, s, c.Number, m)
			if why != "" {
				omitted = append(omitted, why)
			}
			// A mount below hides files of the volume, which another container may see.
			if best, known := sources[name]; name != "" && (!known || len(c.Below(m)) < len(best.container.Below(best.mount))) {
				sources[name] = volumeCopy{name, c, m}
			}
		}
	}
	for _, v := range p.Volumes {
		if _, found := sources[spec.ForSlot(v.Name, 1)]; !found {
			omitted = append(omitted, fmt.Sprintf("volume %s, because no container mounts all of it; use `mezzo volumes import`", v.Name))
		}
	}
	for _, name := range sorted.Keys(sources) {
		copies = append(copies, sources[name])
	}
	slices.Sort(omitted)
	return copies, slices.Compact(omitted)
}

// volumeFor returns the volume that a replica of s mounts where its container has m. Without one, why may describe the data
// that stays behind.
func volumeFor(project string, s *spec.Service, replica int, m engine.Mount) (name, why string) {
	var own spec.Mount
	if i := slices.IndexFunc(s.Task.Mounts, func(own spec.Mount) bool { return own.Target == path.Clean(m.Destination) }); i >= 0 {
		own = s.Task.Mounts[i]
	}
	switch {
	case own.Kind == spec.VolumeMount && own.Subpath == "":
		return spec.ForSlot(own.Source, replica), ""
	case own.Kind == spec.HostMount && !own.TimeZone():
		return "", fmt.Sprintf("%s, because it is a path of the agent; copy it there yourself", own.Source)
	case own.Kind == spec.VolumeMount || own.Kind == spec.BundleMount || m.Type != "volume":
		return "", ""
	case !s.KeepsVolumes():
		return "", fmt.Sprintf("the anonymous volume at %s of %s, because each of its tasks gets a new one", m.Destination, s.Name)
	}
	return spec.AnonymousName(spec.AnonymousPrefix(project, s.Name, replica), m.Destination), ""
}

// withoutExisting fails if the cluster has one of the volumes, unless skip allows leaving it out.
func withoutExisting(ctx context.Context, op *cmdutil.Operator, copies []volumeCopy, skip bool) ([]volumeCopy, error) {
	list, err := op.Services().Volumes(ctx, services.Scope{})
	if err != nil {
		return nil, err
	}
	var existing []string
	copies = slices.DeleteFunc(copies, func(c volumeCopy) bool {
		exists := slices.ContainsFunc(list.Volumes, func(v services.Volume) bool { return resolve.NamesVolume(v, c.volume) && v.AgentID != "" })
		if exists {
			existing = append(existing, c.volume)
		}
		return exists
	})
	if len(existing) > 0 && !skip {
		return nil, failure.Exists.Errorf("nothing was copied, because the cluster has %s already. If that is from a trial, "+
			"`mezzo down` and `mezzo volumes rm VOLUME` delete its data; --skip-existing keeps it", output.Abridged(existing, 5))
	} else if len(existing) > 0 {
		op.Progress("not copied: %s, which the cluster has already", output.Abridged(existing, 5))
	}
	return copies, nil
}

// product is a stream that a goroutine writes.
type product struct {
	*io.PipeReader
	done chan error
}

// produce returns what write writes. The caller must call finish.
func produce(write func(io.Writer) error) product {
	r, w := io.Pipe()
	p := product{r, make(chan error, 1)}
	go func() {
		err := write(w)
		p.done <- err
		_ = w.CloseWithError(err) // always returns nil
	}()
	return p
}

// finish ends the stream, and returns the cause of err, which is the result of reading it.
func (p product) finish(err error) error {
	select {
	case cause := <-p.done:
		if cause != nil {
			return cause
		}
	default:
		_ = p.Close() // always returns nil
		<-p.done
	}
	return err
}

// packDirectory writes the files of a directory as the archive of a volume.
func packDirectory(w io.Writer, dir string) error {
	root, err := os.OpenRoot(dir)
	if err == nil {
		defer root.Close()
		err = tarball.PackVolume(w, root, false /* live */)
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; let root read it: `sudo tar -C %s --numeric-owner -cz . | mezzo volumes import AGENT VOLUME -`",
			err, output.ShellWord(dir))
	}
	return err
}
