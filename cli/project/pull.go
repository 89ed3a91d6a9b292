package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/uploads"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/origin"
	"mezzo/client"
)

const pullLong = `Ask the registries which images the tags of a Compose file stand for now. No task is replaced:
the next ` + "`mezzo up`" + ` rolls out the images that have changed.

A project keeps the image that it first got for a tag, so that all replicas and every rollback
run the same bytes. An agent does the pull, with the team's credentials for the registry.

With SERVICE it pulls only the images of these services. It skips images that are built or uploaded.`

// PullCommand returns `mezzo pull`.
func PullCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "pull [-f FILE] [SERVICE...]", Short: "Get newer images for the tags of a Compose file", Long: pullLong,
		Example: `  mezzo pull && mezzo up
  mezzo pull web
  mezzo up --pull                # both in one step`,
	}
	var load compose.Options
	var quiet, ignoreFailures bool
	cmdutil.AddProjectFlags(cmd.Flags(), &load)
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only errors")
	cmd.Flags().BoolVar(&ignoreFailures, "ignore-pull-failures", false, "exit with 0 although some images can't be pulled")
	origin.AddFlag(cmd.Flags())
	cmdutil.AcceptFlags(cmd, "ignore-buildable")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) (err error) {
		load.Services = args
		if load, err = d.ComposeOptions(load); err != nil {
			return err
		}
		file, err := op.LoadProject(ctx, load)
		if err == nil && len(args) > 0 && file.Count(compose.Refused) == 0 {
			err = file.Select(args, true /* withDependencies */)
		}
		if err != nil && len(args) > 0 { // as in `docker pull busybox`
			return &cmdutil.RewordedError{Text: errs.Text(err) + "\n`mezzo pull` takes services, not images: " + cmdutil.ImageHint, Cause: err}
		} else if err != nil {
			return err
		}
		if file.Count(compose.Refused) > 0 {
			return cmdutil.ReportCheck(d, file, cmdutil.RefusedKeys, o.JSON())
		}
		if err := confirmOrigin(ctx, d, op, NewAnswers(cmd.Flags()), load, file.Project.Name, false /* deletes */); err != nil {
			return err
		}
		built, err := builtServices(ctx, op, file)
		if err != nil {
			return err
		}
		p := puller{op: op, project: file.Project.Name, quiet: quiet}
		all, err := p.pullAll(ctx, file.Project.Services, func(s *spec.Service) bool {
			return (len(args) == 0 || slices.Contains(args, s.Name)) && !slices.Contains(built, s.Name)
		})
		if ignoreFailures && ctx.Err() == nil && err != nil {
			op.Progress("%v", err)
			err = nil
		}
		if o.JSON() {
			return errors.Join(err, op.PrintAny(all))
		}
		if quiet {
			return err
		}
		return errors.Join(err, printPulled(ctx, d, op, file.Project.Name, all))
	})
}

// builtServices returns the names of the services whose images `mezzo up` builds.
func builtServices(ctx context.Context, op *cmdutil.Operator, file *compose.Result) (names []string, err error) {
	for _, b := range file.Builds {
		users := usersOf(file, b)
		running, err := runningVersion(ctx, op, file.Project.Name, users)
		if err != nil {
			return nil, err
		}
		for _, s := range users {
			if !b.PullFirst || running.Spec.Task.Image.Digest != "" {
				names = append(names, s.Name)
			}
		}
	}
	return names, nil
}

// pulledImage is the result of a pull.
type pulledImage struct {
	Image    string   `json:"image"`
	Digest   string   `json:"digest"`
	Services []string `json:"services"`
}

// printPulled prints the digests, and whether the services have them already.
func printPulled(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, project string, all []pulledImage) error {
	if len(all) == 0 {
		op.Progress("pulled no image")
		return nil
	}
	status, err := op.Services().Status(ctx, services.Scope{Project: project})
	if err != nil {
		return err
	}
	has := map[string]string{}
	for _, p := range status.Projects {
		for _, s := range p.Services {
			has[s.Name] = s.Digest
		}
	}
	t := output.NewTable(d.Stdout, "SERVICE", "IMAGE", "STATE")
	for _, img := range all {
		for _, name := range img.Services {
			state := "`mezzo up` rolls it out"
			if has[name] == img.Digest {
				state = "up to date"
			}
			t.Row(name, output.ShortImage(img.Image+"@"+img.Digest), state)
		}
	}
	return t.Flush()
}

// pullPatience is how long a pull may wait for an agent, or for a leader.
const pullPatience = time.Minute

// puller lets agents resolve the tags of images, with one one-off job for each.
type puller struct {
	op      *cmdutil.Operator
	project string // takes the digests; empty if none should
	quiet   bool
}

// pullAll pulls the images that the wanted services name by a tag in a registry. It returns those that it has got, even after an error.
func (p puller) pullAll(ctx context.Context, all []spec.Service, wanted func(*spec.Service) bool) ([]pulledImage, error) {
	images, done := []pulledImage{}, []pulledImage{}
	first := map[string]*spec.Service{} // by the name of the image
	for i := range all {
		s := &all[i]
		name := s.Task.Image.Name
		if !s.Task.Image.HasTag() || uploads.IsImage(name) || !wanted(s) {
			continue
		}
		if first[name] == nil {
			first[name] = s
			images = append(images, pulledImage{Image: name})
		}
		img := &images[slices.IndexFunc(images, func(img pulledImage) bool { return img.Image == name })]
		img.Services = append(img.Services, s.Name)
	}
	// All jobs are submitted first, so that they pull side by side.
	ids, problems := make([]string, len(images)), make([]error, len(images))
	for i, img := range images {
		ids[i], problems[i] = p.submit(ctx, first[img.Image])
	}
	for i, img := range images {
		if problems[i] == nil {
			img.Digest, problems[i] = p.await(ctx, ids[i], img.Services[0])
		}
		if problems[i] != nil {
			problems[i] = fmt.Errorf("%s: can't pull %s: %w", output.Abridged(img.Services, 3), img.Image, problems[i])
		} else {
			done = append(done, img)
		}
	}
	return done, errors.Join(problems...)
}

// submit starts the job for the image of a service, on an agent that may run the service. It returns the job's ID.
func (p puller) submit(ctx context.Context, s *spec.Service) (string, error) {
	image := s.Task.Image
	image.AlwaysPull = true
	placement := spec.Placement{Constraints: s.Placement.Constraints}
	if len(s.Placement.Platforms) > 0 {
		ofAgents, err := p.op.AgentPlatforms(ctx)
		if err != nil {
			return "", err
		}
		if cmdutil.FitsAgents(s.Placement.Platforms, ofAgents) { // see resolvePlatforms
			placement.Platforms = s.Placement.Platforms
		}
	}
	sub := &services.OneOffSubmission{
		ID: resolve.NewTaskID("pull"), Pull: &services.Pull{Project: p.project, Placement: placement},
		Job: spec.OneOff{Name: s.Name, Task: spec.Task{
			Image: image, NetworkMode: spec.NoNetwork,
			// The team may not be allowed to run tasks as the image's user.
			Options: slices.DeleteFunc(slices.Clone(s.Task.Options), func(o spec.Option) bool { return o.Key != "user" }),
		}},
	}
	_, err := p.op.Services().SubmitOneOff(ctx, sub)
	return sub.ID, err
}

// await follows a job until it has ended, and returns the digest. It kills a job that it gives up on.
func (p puller) await(ctx context.Context, id, service string) (digest string, err error) {
	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
			defer cancel()
			_, _ = p.op.Services().KillOneOff(ctx, services.OneOffKill{ID: id}) // otherwise it ends by itself
		}
	}()
	shown, active := "", time.Now()
	waiter := p.op.NewWaiter("")
	defer waiter.Close()
	for {
		job, err := p.op.Services().OneOff(ctx, "", id)
		switch {
		case err != nil && (!client.IsTransient(err) || time.Since(active) > pullPatience):
			return "", err
		case err != nil:
		case !job.Ended.IsZero():
			return job.ImageDigest, pullFailure(job)
		case job.State == "staging" || job.State == "starting":
			active = time.Now()
			if text := fmt.Sprintf("%s: on %s: %s", service, job.Host, output.OneLine(job.Message)); job.Message != "" && text != shown && !p.quiet {
				shown = text
				p.op.Progress("%s", text)
			}
		case time.Since(active) > pullPatience:
			return "", failure.Unavailable.Errorf("no agent that fits its constraints has answered and had free capacity in %v; "+
				"`mezzo agents` shows them", pullPatience)
		}
		if err := waiter.Wait(ctx); err != nil {
			return "", err
		}
	}
}

// pullFailure returns why a job that has ended has no digest, or nil if it has one.
//
//mezzo:readstext only to shorten it for display
func pullFailure(job *services.OneOff) error {
	if job.ImageDigest != "" {
		return nil
	}
	why := job.Message
	if _, cause, ok := strings.Cut(why, " failed: "); ok && strings.HasPrefix(why, "Launch of ") {
		why = cause
	}
	if job.State == "finished" {
		why = "the agent has reported no digest"
	}
	return failure.Failed.Errorf("%s (on %s)", output.OneLine(cmp.Or(why, job.State)), cmp.Or(job.Host, "no agent"))
}

// The values of `mezzo up --pull`. The default leaves the choice to each service's pull_policy.
const (
	pullAlways = "always"
	pullNever  = "never"
	PullPolicy = "policy"
)

var pullModes = []string{pullAlways, PullPolicy, "missing", pullNever}

// takePullMode checks the value of --pull, and returns the services in args. Docker Compose writes `--pull always`,
// in which the value looks like the name of a service here.
func (u *upper) takePullMode(args []string) ([]string, error) {
	if i := slices.IndexFunc(args, func(a string) bool { return slices.Contains(pullModes, a) }); i >= 0 && u.pull == pullAlways &&
		u.file.Project.Service(args[i]) == nil {
		u.pull = args[i]
		args = slices.Delete(args, i, i+1)
	}
	if !slices.Contains(pullModes, u.pull) {
		return nil, failure.Invalid.Errorf("--pull=%.40s: want one of %s", u.pull, strings.Join(pullModes, ", "))
	}
	return args, nil
}

// mustPull reports whether the command asks the registry for a service's image even if the project has one.
func (u *upper) mustPull(s *spec.Service) bool {
	return u.pull == pullAlways || u.pull == PullPolicy && s.Task.Image.AlwaysPull
}

// puller returns a puller whose digests the project keeps, unless the command only plans.
func (u *upper) puller() puller {
	p := puller{op: u.op, quiet: u.json}
	if !u.planOnly {
		p.project = u.file.Project.Name
	}
	return p
}

// resolve looks up the tags that must be looked up again, so that the plan has their digests: those of uploaded images,
// and those that --pull or pull_policy selects. The cluster knows the others.
func (u *upper) resolve(ctx context.Context) error {
	all := u.file.Project.Services
	for _, s := range all {
		name, applied := s.Task.Image.Name, len(u.only) == 0 || slices.Contains(u.only, s.Name)
		if applied && u.pull == pullNever && s.Task.Image.Digest == "" && !uploads.IsImage(name) && !strings.HasPrefix(name, "file:") {
			return failure.Conflict.Errorf("--pull=never: agents may have to pull %s for %s; upload it with `mezzo image push`, "+
				"or pass --pull=missing", name, s.Name)
		}
	}
	pulled, err := u.puller().pullAll(ctx, all, func(s *spec.Service) bool {
		applied := len(u.only) == 0 || slices.Contains(u.only, s.Name)
		return applied && u.mustPull(s) && u.pulled[s.Task.Image.Name] == ""
	})
	if err != nil {
		return fmt.Errorf("%w\nNo service has changed. `mezzo up --pull=missing` keeps the images that the project has", err)
	}
	digests := map[string]string{}
	maps.Copy(digests, u.pulled)
	for _, img := range pulled {
		digests[img.Image] = img.Digest
	}
	for i := range all {
		image := &all[i].Task.Image
		if !image.HasTag() {
			continue
		}
		if _, known := digests[image.Name]; !known && uploads.IsImage(image.Name) {
			if digests[image.Name], err = u.resolveUpload(ctx, image.Name); err != nil {
				return err
			}
		}
		image.Resolved = digests[image.Name]
	}
	return nil
}

// resolveUpload returns the digest of an uploaded image, or "" if the caller can't see one. The submission then reports any problem.
func (u *upper) resolveUpload(ctx context.Context, name string) (string, error) {
	img, err := uploads.ParseImage(name)
	if err != nil {
		return "", err
	}
	digest, err := u.op.Uploads().Resolve(ctx, img)
	if errors.Is(err, errs.Unavailable) {
		return "", fmt.Errorf("look up %s: %w", name, err)
	} else if err != nil {
		return "", ctx.Err()
	}
	return digest.String(), nil
}
