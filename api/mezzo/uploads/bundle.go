package uploads

import (
	"fmt"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/lazy"
	v1 "mezzo/api/mesos/v1"
)

const bundleScheme = "bundle://"

// Limits of a bundle.
const (
	MaxBundleBytes   = 256 << 20 // of its archive
	MaxBundleEntries = 20_000    // files, directories and symlinks
	MaxBundlePath    = 1024      // bytes of a path, or of a symlink's target
)

// Bundle names an uploaded directory tree, or a part of it.
type Bundle struct {
	Digest digest.Digest // of the tree's tar archive
	Path   string        // a file or directory in the tree; empty: all of it
}

// IsBundle reports whether a reference is meant to name a bundle. It may still be malformed.
func IsBundle(ref string) bool { return strings.HasPrefix(ref, bundleScheme) }

// ParseBundle parses "bundle://sha256:HEX[/PATH]".
//
// Errors: errs.Invalid.
func ParseBundle(ref string) (Bundle, error) {
	text, inner, hasPath := strings.Cut(strings.TrimPrefix(ref, bundleScheme), "/")
	d, err := ParseDigest(text)
	badPath := inner == "" || path.Clean("/"+inner) != "/"+inner || len(inner) > MaxBundlePath || strings.ContainsRune(inner, 0)
	if err != nil || !IsBundle(ref) || hasPath && badPath {
		return Bundle{}, fmt.Errorf("bundle %.200q: want bundle://sha256:DIGEST, optionally followed by /PATH: %w", ref, errs.Invalid)
	}
	return Bundle{Digest: d, Path: inner}, nil
}

// String returns the reference for a TaskInfo.
func (b Bundle) String() string {
	if b.Path == "" {
		return bundleScheme + b.Digest.String()
	}
	return bundleScheme + b.Digest.String() + "/" + b.Path
}

// Mount returns the volume that shows b at a path of the container. It is read-only, and every user of the
// container can read all of it.
func (b Bundle) Mount(containerPath string) *v1.Volume { return b.volume(containerPath, v1.Volume_RO) }

// Seed returns the volume that copies b, a directory, into the task's other volume at the same path. That is
// a writable named or persistent volume, or a directory of the sandbox. The agent copies the files only
// while the volume is new and empty, so it never overwrites data. They keep their modes, and belong to the
// container's user.
func (b Bundle) Seed(containerPath string) *v1.Volume { return b.volume(containerPath, v1.Volume_RW) }

// SandboxPath is the container path of the volume that Directory returns.
const SandboxPath = "."

// Directory returns the volume that makes the task's sandbox a writable copy of b, which must have no Path. Its Digest may also
// be that of a manifest of DirectoryType. See docs/design/jobs.md#a-copy-of-the-users-directory.
func (b Bundle) Directory() *v1.Volume { return b.Seed(SandboxPath) }

// IsDirectory reports whether v is a result of Bundle.Directory.
func IsDirectory(v *v1.Volume) bool {
	return v.GetContainerPath() == SandboxPath && v.GetMode() == v1.Volume_RW && IsBundle(v.GetImage().GetDocker().GetName())
}

// IsOutputName reports whether a name at the top of a sandbox belongs to the task's output: the logs, their rotated parts, and the
// files of package outputtimes. The copy of a directory leaves such names out.
func IsOutputName(name string) bool { return outputName().MatchString(name) }

var outputName = lazy.Regexp(`^(std(out|err)|\.{1,2}std(out|err)(\.times|\.next|\.cut)+)(\.[0-9]+)?$`)

func (b Bundle) volume(containerPath string, mode v1.Volume_Mode) *v1.Volume {
	return &v1.Volume{ContainerPath: &containerPath, Mode: mode.Enum(), Image: &v1.Image{
		Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: proto.String(b.String())},
	}}
}
