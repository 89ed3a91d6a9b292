package compose

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/mezzo/uploads"
	"mezzo/cli/builder"
	"mezzo/internal/sorted"
)

// Build is an image that must be built and uploaded before the project is submitted.
type Build struct {
	Service string
	Image   string // the name by which the file's services refer to it
	// Pullable means that the file names an image too, which agents can pull if the user has no builder.
	Pullable bool
	// PullFirst means that pull_policy prefers that image to a build.
	PullFirst bool
	builder.Build
}

func (s *service) build() {
	in := s.in.Build
	b := builder.Build{
		Context: s.buildContext(in.Context), Dockerfile: in.Dockerfile, Inline: in.DockerfileInline, Target: in.Target,
		Platform: s.in.Platform, Network: in.Network, Args: in.Args.ToMapping(), Labels: in.Labels,
		CacheFrom: in.CacheFrom, CacheTo: in.CacheTo, Tags: in.Tags, ShmBytes: int64(in.ShmSize), NoCache: in.NoCache, Pull: in.Pull,
	}
	if filepath.IsAbs(b.Context) && b.Inline == "" && !exists(absolute(b.Context, b.Dockerfile)) {
		missing := s.shown(absolute(b.Context, b.Dockerfile))
		if s.in.Image == "" {
			s.refuse("build", "%s does not exist; correct build.context or build.dockerfile", missing)
		} else {
			s.ask("build", "%s does not exist, so agents pull %s; correct the path, or add --no-build", missing, s.in.Image)
		}
		return
	}
	if len(in.Platforms) > 0 {
		b.Platform = cmp.Or(b.Platform, in.Platforms[0])
	}
	if len(in.Platforms) > 1 {
		s.adapt("build.platforms", "only %s is built; choose another with platform", b.Platform)
	}
	b.Contexts = map[string]string{}
	for name, context := range in.AdditionalContexts {
		if strings.HasPrefix(context, types.ServicePrefix) {
			s.refuse("build.additional_contexts", "%s can't be a context; use a stage of the same Dockerfile", context)
		}
		b.Contexts[name] = s.buildContext(context)
	}
	for _, use := range in.Secrets {
		def, defined := s.project.Secrets[use.Source]
		s.used["secrets."+use.Source] = true
		switch id := cmp.Or(use.Target, use.Source); {
		case !defined || bool(def.External):
			s.refuse("build.secrets", "%s must be a top-level secret with a file or an environment variable", use.Source)
		case def.File != "":
			b.Secrets = append(b.Secrets, "id="+id+",src="+s.localPath(def.File))
		default:
			b.Secrets = append(b.Secrets, "id="+id+",env="+def.Environment)
		}
	}
	for _, key := range in.SSH {
		if key.Path == "" {
			b.SSH = append(b.SSH, key.ID)
		} else {
			b.SSH = append(b.SSH, key.ID+"="+s.localPath(key.Path))
		}
	}
	for _, host := range sorted.Keys(in.ExtraHosts) {
		for _, ip := range in.ExtraHosts[host] {
			b.ExtraHosts = append(b.ExtraHosts, host+":"+ip)
		}
	}
	for _, name := range sorted.Keys(in.Ulimits) {
		b.Ulimits = append(b.Ulimits, ulimit(name, in.Ulimits[name]))
	}
	out := Build{Service: s.out.Name, Image: s.task.Image.Name, Pullable: s.in.Image != "" && !s.neverPulls(s.in.Image), Build: b}
	out.PullFirst = out.Pullable && !uploads.IsImage(out.Image) && s.in.PullPolicy != types.PullPolicyBuild
	if out.PullFirst {
		s.adapt("build", "if agents can't pull the image, your docker, podman or buildah builds it, and it is uploaded to the masters")
	} else {
		s.adapt("build", "your docker, podman or buildah builds the image, and it is uploaded to the masters")
	}
	s.result.Builds = append(s.result.Builds, out)
}

// buildContext makes the context of a build absolute, unless it is a URL.
func (t *translator) buildContext(context string) string {
	if strings.Contains(context, "://") || strings.HasPrefix(context, "git@") || strings.HasPrefix(context, "github.com/") {
		return context
	}
	return t.localPath(context)
}

// ulimit returns the value of Docker's option --ulimit.
func ulimit(name string, u *types.UlimitsConfig) string {
	return fmt.Sprintf("%s=%d:%d", name, cmp.Or(u.Single, u.Soft), cmp.Or(u.Single, u.Hard))
}
