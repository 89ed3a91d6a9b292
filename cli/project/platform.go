package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/internal/cmdutil"
)

// This file keeps tasks away from agents with another CPU architecture. The client knows the platforms of the images that were built
// or uploaded. For an image in a registry, it knows only what the key platform says.

// resolvePlatforms completes the Placement.Platforms of the services. Call it after build and resolve.
func (u *upper) resolvePlatforms(ctx context.Context) error {
	known := map[string][]string{} // the platforms of uploads, by digest
	for _, img := range u.images {
		known[img.Ref.Digest.String()] = img.Platforms
	}
	for i := range u.file.Project.Services {
		s := &u.file.Project.Services[i]
		if len(u.only) > 0 && !slices.Contains(u.only, s.Name) {
			continue
		}
		key := cmp.Or(s.Task.Image.Digest, s.Task.Image.Resolved, s.Task.Image.Name)
		ofImage, found := known[key]
		if !found {
			var err error
			if ofImage, err = u.op.UploadPlatforms(ctx, s.Task.Image); err != nil {
				return err
			}
			known[key] = ofImage
		}
		if err := u.setPlatforms(ctx, s, ofImage); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}
	return nil
}

// setPlatforms sets the platforms of a service from those of its image, which may be unknown, and from the file's key platform. It
// fails if no agent can run a new image.
func (u *upper) setPlatforms(ctx context.Context, s *spec.Service, ofImage []string) error {
	p := &s.Placement
	if len(ofImage) > 0 && !slices.Contains(ofImage, cmp.Or(p.Platforms...)) {
		p.Platforms = ofImage
	}
	if len(p.Platforms) == 0 {
		return nil
	}
	ofAgents, err := u.agentPlatforms()
	if err != nil || cmdutil.FitsAgents(p.Platforms, ofAgents) {
		return err
	}
	running, err := runningVersion(ctx, u.op, u.file.Project.Name, []*spec.Service{s})
	if err != nil || slices.Equal(running.Spec.Placement.Platforms, p.Platforms) { // Its agents may only be down.
		return err
	}
	if err := cmdutil.CheckPlatforms(ofImage, ofAgents); err != nil {
		return err
	}
	// Files often have `platform: linux/amd64` only for the Macs of their developers, and the image exists for other platforms too.
	u.file.Ask(s.Name, "platform", "no connected agent has the platform "+p.Platforms[0]+", so each pulls the image for its own; "+
		"remove the key if that is right")
	p.Platforms = ofImage
	return nil
}

// buildPlatform returns the platform to build for if the file names none: that of the running version, so that a service stays on
// its agents when others join, or else that of most agents. It is empty if the user can't see any agent.
func buildPlatform(running *spec.Service, ofAgents []string) string {
	was := running.Placement.Platforms
	if running.Task.Image.Digest != "" && len(was) == 1 && slices.Contains(ofAgents, was[0]) {
		return was[0]
	}
	return cmp.Or(ofAgents...)
}
