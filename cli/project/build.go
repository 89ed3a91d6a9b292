package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/uploads"
	"mezzo/cli/builder"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client/push"
	"mezzo/internal/bundle"
)

// A service with the key build gets the first of these images:
//
//  1. the published one, if the file names one and pull_policy allows it;
//  2. the one that it runs, if that was built from the same sources;
//  3. the one that this command has just built from the same sources for another service;
//  4. a new build.

// builtImage is an image on this machine, with the name to upload it under.
type builtImage struct {
	*push.Image
	name    uploads.Image
	service string // the first service that needed it
	recipe  string // see recipeOf
	sources string // for spec.Service.Sources
}

func (u *upper) closeImages() {
	for _, img := range u.images {
		_ = img.Close() // it only removes temporary files
	}
}

// build finds or builds the images of the file's builds, and puts their digests into the project.
func (u *upper) build(ctx context.Context) error {
	u.pulled = map[string]string{}
	u.agentPlatforms = sync.OnceValues(func() ([]string, error) { return u.op.AgentPlatforms(ctx) })
	for _, b := range u.file.Builds {
		users := usersOf(u.file, b)
		if len(users) == 0 {
			continue
		}
		running, err := runningVersion(ctx, u.op, u.file.Project.Name, users)
		if err != nil {
			return err
		}
		if u.usesPublished(ctx, b, users[0], &running.Spec) {
			continue
		}
		all, err := u.agentPlatforms()
		if err != nil {
			return err
		}
		if err := u.buildFor(ctx, b, all, users, &running.Spec); err != nil {
			return fmt.Errorf("build %s: %w", b.Service, err)
		}
	}
	return nil
}

// usersOf returns the services that get the image of a build: its own, and those without a build that name the same image.
func usersOf(file *compose.Result, b compose.Build) (users []*spec.Service) {
	for i := range file.Project.Services {
		s := &file.Project.Services[i]
		builds := slices.ContainsFunc(file.Builds, func(other compose.Build) bool { return other.Service == s.Name })
		if s.Name == b.Service {
			users = slices.Insert(users, 0, s)
		} else if !builds && s.Task.Image.Name == b.Image {
			users = append(users, s)
		}
	}
	return users
}

// runningVersion returns the current version of the first of some services that is up. It returns an empty one if none is.
func runningVersion(ctx context.Context, op *cmdutil.Operator, project string, all []*spec.Service) (*services.Version, error) {
	for _, s := range all {
		list, err := op.Services().Versions(ctx, services.Scope{Project: project, Service: s.Name})
		if errors.Is(err, errs.NotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(list.Versions, func(v services.Version) bool { return v.Current }); i >= 0 {
			return &list.Versions[i], nil
		}
	}
	return &services.Version{}, nil
}

// usesPublished reports whether agents pull the image that the file names beside a build. s is one of its services. As in Docker
// Compose, a failed pull leads to a build, and a service that runs a built image asks the registry only if it must always do so.
func (u *upper) usesPublished(ctx context.Context, b compose.Build, s, running *spec.Service) bool {
	isBuilt := running.Task.Image.Digest != ""
	switch {
	case b.Pullable && u.noBuild:
		return true
	case !b.PullFirst || u.rebuild || u.pull == pullNever:
		return false
	case isBuilt && !u.mustPull(s):
		return false
	}
	_, noBuilder := builder.Find(u.d.Env)
	isPublished := !isBuilt && running.Task.Image.Name == b.Image // a failure of the registry must not replace it by a build
	if !isPublished && noBuilder == nil && s.Task.Image.HasTag() {
		pulled, err := u.puller().pullAll(ctx, []spec.Service{*s}, func(*spec.Service) bool { return true })
		if err != nil {
			u.op.Progress("%s; using its sources", output.OneLine(err.Error()))
			return false
		}
		u.pulled[b.Image] = pulled[0].Digest
	}
	u.op.Progress("%s: using the published image %s; --build builds it from its sources", b.Service, output.OneLine(b.Image))
	return true
}

// buildFor gives some services the image of a build. platforms are those of the agents.
func (u *upper) buildFor(ctx context.Context, b compose.Build, platforms []string, users []*spec.Service, running *spec.Service) error {
	stated := b.Platform
	b.Platform = cmp.Or(stated, buildPlatform(running, platforms))
	b.Pull = b.Pull || u.pull == pullAlways
	sources, _ := b.Sources(ctx) // without them, only the builder's cache can tell that nothing has changed
	use := func(image spec.Image, sources string) {
		for _, s := range users {
			s.Task.Image, s.Sources = image, sources
		}
	}
	forced := u.rebuild || u.pull == pullAlways && !u.noBuild
	if !forced && sources != "" && sources == running.Sources && !u.gainsPowers(ctx, users, running.Task.Image) {
		use(running.Task.Image, sources)
		return nil
	}
	built := builtImage{service: b.Service, recipe: recipeOf(b.Build, sources)}
	if i := slices.IndexFunc(u.images, func(other builtImage) bool { return other.recipe == built.recipe }); i >= 0 {
		built = u.images[i]
		u.op.Progress("%s: has the same build as %s, and gets that image", b.Service, built.service)
	} else {
		if wanted := users[0].Placement.Platforms; !cmdutil.FitsAgents(wanted, platforms) && !slices.Equal(wanted, running.Placement.Platforms) {
			return failure.Conflict.Errorf("`platform: %s` fits no connected agent; remove it to build for %s", output.OneLine(stated), platforms[0])
		}
		if stated == "" && len(platforms) > 1 {
			u.op.Progress("%s: only the agents with %s will run it; the key platform chooses others", b.Service, b.Platform)
		}
		var err error
		if built.Image, err = u.runBuilder(ctx, b); err != nil {
			return err
		}
		if after, _ := b.Sources(ctx); after == sources { // otherwise a file has changed during the build
			built.sources = sources
		}
	}
	// Each service keeps a name of its own, so that removing one service does not rename the image of another.
	built.name = uploads.Image{Name: imageNamePart(u.file.Project.Name) + "/" + imageNamePart(b.Service)}
	u.images = append(u.images, built)
	use(spec.Image{Name: built.name.Name, Digest: built.Ref.Digest.String()}, built.sources)
	return nil
}

// recipeOf returns a text that is equal for two builds if one image serves both. sources is the result of b.Sources, or empty. Besides
// the sources, it covers all options: a secret can change the image, and each tag and cache must be written.
func recipeOf(b builder.Build, sources string) string {
	if sources != "" {
		b.Context, b.Dockerfile, b.Inline, b.Contexts = sources, "", "", nil
	}
	return fmt.Sprintf("%q", []any{
		b.Context, b.Dockerfile, b.Inline, b.Contexts, b.Target, b.Platform, b.Args, b.Labels, // the sources
		b.Network, b.Secrets, b.SSH, b.ExtraHosts, b.CacheTo, b.Tags, fmt.Sprint(b.NoCache, b.Pull),
	})
}

// runBuilder builds an image. The caller must close it.
func (u *upper) runBuilder(ctx context.Context, b compose.Build) (*push.Image, error) {
	program, err := builder.Find(u.d.Env)
	switch {
	case u.noBuild:
		return nil, failure.Invalid.Errorf("it has no image to pull; add one, or leave out --no-build")
	case err != nil && b.PullFirst:
		return nil, fmt.Errorf("%w; --no-build pulls %s", err, b.Image)
	case err != nil:
		return nil, err
	}
	u.op.Progress("%s: building%s with %s", b.Service, output.OrEmpty(b.Platform != "", " for "+b.Platform), program.Path)
	img, err := program.Run(ctx, b.Build, u.d.Stderr)
	if err != nil {
		return nil, err
	}
	problem, err := b.CopiedCredentials(ctx, img)
	if err == nil && problem != "" {
		err = u.answers.settle(ctx, u.d, question{b.Service + ": " + problem, "Upload it?", bundle.AllowFlag})
	}
	if err != nil {
		return nil, errors.Join(err, img.Close())
	}
	return img, nil
}

// gainsPowers reports whether a running image might get powers over the host that it does not have yet. Only its submitter vouches
// for its sources, and that user may have lacked those powers.
func (u *upper) gainsPowers(ctx context.Context, users []*spec.Service, image spec.Image) bool {
	return slices.ContainsFunc(users, func(s *spec.Service) bool {
		running, err := runningVersion(ctx, u.op, u.file.Project.Name, []*spec.Service{s})
		if err != nil {
			return true
		}
		if running.Spec.Task.Image != image { // That version says nothing about what the image has been allowed.
			running = &services.Version{}
		}
		return exceeds(running, &s.Task, u.file.NeedsHost(s.Name)) || u.added != nil && exceeds(running, u.added, true /* needsHost */)
	})
}

// plainOptions are options that need no permission, whatever their value.
var plainOptions = []string{"workdir", "hostname", "stop-signal", "wrapper"}

// exceeds reports whether a task may need a permission that the submitter of a version has not needed. Unless needsHost is set, the
// user is the only option that counts.
func exceeds(v *services.Version, t *spec.Task, needsHost bool) bool {
	was := &v.Spec.Task
	isNewOption := func(o spec.Option) bool {
		return (o.Key == "user" || needsHost && !slices.Contains(plainOptions, o.Key)) && !slices.Contains(was.Options, o)
	}
	isNewMount := func(m spec.Mount) bool { // A volume counts, because a service with powers may read it.
		return m.Source != "" && !slices.ContainsFunc(was.Mounts, func(old spec.Mount) bool {
			same := old.Kind == m.Kind && old.Source == m.Source && old.Subpath == m.Subpath
			return same && (m.ReadOnly || !old.ReadOnly)
		})
	}
	isNewLowPort := func(p spec.Port) bool {
		const firstHighPort = 1024
		isSame := func(old spec.Port) bool { return old.Published == p.Published && old.Host == "" }
		return p.Host == "" && p.Published > 0 && p.Published < firstHighPort && !slices.ContainsFunc(was.Ports, isSame)
	}
	hasNew := func(all, old []string) bool {
		return slices.ContainsFunc(all, func(s string) bool { return !slices.Contains(old, s) })
	}
	usesHost := t.NetworkMode == spec.HostNetwork && was.NetworkMode != spec.HostNetwork || hasNew(t.CNI, was.CNI) || hasNew(t.URIs, was.URIs)
	hasMore := slices.ContainsFunc(t.Options, isNewOption) || slices.ContainsFunc(t.Mounts, isNewMount)
	return v.FewerUsers || hasMore || usesHost || slices.ContainsFunc(t.Ports, isNewLowPort) // The image may name its own user.
}

// imageNamePart turns the name of a project or service into a valid part of an image's name.
func imageNamePart(name string) string {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("-_.", r) })
	return cmp.Or(strings.Join(words, "-"), "image")
}
