package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/output"
	"mezzo/internal/sorted"
)

// AgentPlatforms returns the platforms that agents report, such as "linux/amd64", with the most common one first. It returns none if
// the user may not list the agents.
func (o *Operator) AgentPlatforms(ctx context.Context) ([]string, error) {
	const sample = 1000
	list, err := ReadList[views.Agent](ctx, o, "agents", url.Values{"current": {"true"}}, sample)
	if errors.Is(err, errs.Forbidden) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("find the platform of the agents: %w", err)
	}
	count := map[string]int{}
	for _, a := range list.Items {
		if p, err := platforms.Parse(a.Platform); err == nil {
			count[p.OS+"/"+p.Architecture]++
		}
	}
	all := sorted.Keys(count)
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(count[b], count[a]) })
	return all, nil
}

// UploadPlatforms returns the platforms of an uploaded image. It returns none for any other image, and for one that the user can't
// read. The submission then reports any problem.
func (o *Operator) UploadPlatforms(ctx context.Context, image spec.Image) ([]string, error) {
	if image.Digest == "" && !uploads.IsImage(image.Name) {
		return nil, nil
	}
	upload, _ := uploads.ParseImage(image.Name) // with a digest, the name does not matter
	if known := cmp.Or(image.Digest, image.Resolved); known != "" {
		upload = uploads.Image{Name: "image", Digest: digest.Digest(known)}
	}
	all, err := o.Uploads().Platforms(ctx, upload)
	if errors.Is(err, errs.Unavailable) {
		return nil, fmt.Errorf("look up %s: %w", image.Name, err)
	} else if err != nil {
		return nil, ctx.Err()
	}
	return all, nil
}

// FitsAgents reports whether some agent can run an image that exists for the given platforms. ofAgents is the result of
// AgentPlatforms. If either list is empty, nothing speaks against the image.
func FitsAgents(ofImage, ofAgents []string) bool {
	return len(ofAgents) == 0 || slices.ContainsFunc(ofAgents, (&spec.Placement{Platforms: ofImage}).RunsOn)
}

// CheckPlatforms returns an error unless FitsAgents is true. The tasks would otherwise wait for an agent that may never come.
func CheckPlatforms(ofImage, ofAgents []string) error {
	if FitsAgents(ofImage, ofAgents) {
		return nil
	}
	return failure.Conflict.Errorf("the image is for %s, which no connected agent can run; build it with `platform: %s` in the Compose file, "+
		"or with --platform", output.OneLine(output.Abridged(ofImage, 3)), ofAgents[0])
}
