package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/mezzo/uploads"
)

// With `pull_policy: never`, the user means an image on their own machine. An image with the same name in a registry may be anybody's.
// So such an image must be built, uploaded, or a file on the agents.

// neverPulls reports whether an active service forbids pulling an image.
func (t *translator) neverPulls(image string) bool {
	for _, s := range t.active {
		if s.in.Image == image && s.in.PullPolicy == types.PullPolicyNever {
			return true
		}
	}
	return false
}

// checkNeverPulled refuses `pull_policy: never` for an image that agents could only get from a registry.
func (s *service) checkNeverPulled() {
	image := s.in.Image
	if s.in.PullPolicy != types.PullPolicyNever || image == "" || uploads.IsImage(image) || strings.HasPrefix(image, "file:") {
		return
	}
	isBuilt := slices.ContainsFunc(s.result.Builds, func(b Build) bool { return b.Image == image })
	for _, other := range s.active { // its build may not be translated yet
		isBuilt = isBuilt || other != s && other.in.Build != nil && other.in.Image == image
	}
	if !isBuilt {
		s.refuse("pull_policy", "agents would have to pull %.100s; upload yours with `mezzo image push`, and name it upload://NAME, "+
			"or remove pull_policy", image)
	}
}
