package containerizer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/containerd/containerd/v2/pkg/namespaces"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer/apparmor"
	"mezzo/containerizer/cache"
	"mezzo/containerizer/daemon"
	"mezzo/containerizer/etcfiles"
	"mezzo/containerizer/hostids"
	"mezzo/containerizer/input"
	"mezzo/containerizer/logger"
	"mezzo/containerizer/ociruntime"
	"mezzo/containerizer/protected"
	"mezzo/containerizer/sharemount"
	"mezzo/containerizer/shim"
	"mezzo/containerizer/tasknet"
	"mezzo/images"
	"mezzo/images/bundles"
	"mezzo/internal/lanes"
	"mezzo/isolator"
	"mezzo/isolator/cgroups1"
)

// Config configures a Containerizer.
type Config struct {
	Namespace string // containerd namespace; default "mezzo"
	// Runtime creates new containers. Each container keeps the runtime that created it. Default: runc.
	Runtime ociruntime.Runtime

	// StateDir is the absolute path of the Containerizer's own directory. The path also marks
	// containers as belonging to this Containerizer, so agents that share a containerd must use
	// different paths.
	StateDir string
	// Shim is the program that containerd runs as the shim; it must have this package linked in. Default: this program.
	Shim string
	// Hidden lists directories that containers can neither see nor mount. StateDir and containerd's
	// directories are always hidden. A Mount with CreateSource, Secret or Bundle may still have its source
	// there, because the agent itself chose that path.
	Hidden []string
	// ProtectedPaths lists the agent's work_dir and its secret files, and ProtectedUIDs further users that control the cluster. Only
	// a container with a feature that is equal to root can reach them; see package protected.
	ProtectedPaths []string
	ProtectedUIDs  []uint32
	// Sandboxes are the directories that hold all sandboxes. Only root can enter them. A container
	// that runs on the host's file system finds nothing in them but its own sandbox.
	Sandboxes []string
	// UserNamespaces is UsersAuto, UsersRequired or UsersOff. Default: UsersOff.
	UserNamespaces string
	// Rotation limits the size of the files that receive output.
	Rotation logger.Rotation
}

// SetDefaults fills in the fields that are empty.
func (c *Config) SetDefaults() error {
	if c.Namespace == "" {
		c.Namespace = daemon.DefaultNamespace
	}
	if c.UserNamespaces == "" {
		c.UserNamespaces = UsersOff
	}
	if c.Shim == "" {
		var err error
		if c.Shim, err = os.Executable(); err != nil {
			return fmt.Errorf("find this program, which is also the containers' shim: %w", err)
		}
	}
	return nil
}

// Validate returns all problems of c.
func (c *Config) Validate() error {
	var all error
	for name, p := range map[string]string{"state directory": c.StateDir, "shim": c.Shim} {
		if !cleanAbs(p) {
			all = errors.Join(all, invalid("%s %q is not a clean absolute path", name, p))
		}
	}
	if !slices.Contains([]string{UsersAuto, UsersRequired, UsersOff}, c.UserNamespaces) {
		all = errors.Join(all, invalid("user namespaces %q: want auto, required or off", c.UserNamespaces))
	}
	return all
}

// marks returns the directory of marker files that record how far each container's start got.
func (c *Config) marks() marks { return marks(filepath.Join(c.StateDir, marksDir)) }

// stagingDir returns the staging directory for a container's mount sources. The name includes a hash of
// StateDir, so that agents on the same machine don't collide.
func (c *Config) stagingDir(id ids.ContainerID) stagingDir {
	return stagingDir(filepath.Join(daemon.RunDir, "mounts", c.hash()+"-"+string(id)))
}

// networksDir returns the directory in which the network namespaces of containers are pinned.
func (c *Config) networksDir() string { return filepath.Join(daemon.RunDir, "networks", c.hash()) }

// ShimsDir returns the directory of the shims of the Containerizer with this Config.StateDir.
func ShimsDir(stateDir string) string {
	return filepath.Join(daemon.RunDir, "shims", (&Config{StateDir: stateDir}).hash())
}

func (c *Config) hash() string {
	sum := sha256.Sum256([]byte(c.StateDir))
	return hex.EncodeToString(sum[:6])
}

// Deps holds the dependencies of a Containerizer.
type Deps struct {
	Daemon    *daemon.Daemon
	Images    *images.Store
	Uploads   *images.Masters // delivers uploaded images and bundles; nil: containers can't have any
	Isolators *isolator.Set
	AppArmor  *apparmor.Profiles // nil: containers have no AppArmor profile
	Networks  tasknet.Links      // the zero value allows only the host's network
	Log       *slog.Logger
	// Progress is called while the image for a container is fetched, a few times a second at most. It may be
	// nil.
	Progress func(ids.ContainerID, images.Progress)
	// NewWritable is called for each new directory that a container will write to: those of its writable layer, of its
	// image's volumes, and of its files in /etc. The sandbox identifies the container. An error fails the launch.
	// NewWritable may be nil.
	NewWritable func(sandbox, dir string) error
	// AdmitBundle decides whether the disk has room for uploaded files. It may be nil.
	AdmitBundle bundles.Admit
	// AdmitMoved does the same for the copies of the uploaded directories that a task has renamed. It may be nil.
	AdmitMoved input.Admit
}

// Containerizer runs containers. See the package comment for the order of calls.
//
// Concurrency: all methods may be called concurrently. Launch and Destroy of the same container are
// serialized, and Destroy cancels a Launch in progress.
type Containerizer struct {
	cfg       Config // never changes
	engine    engine
	shims     *shim.Groups // nil with a fake engine
	isolators *isolator.Set
	appArmor  *apparmor.Profiles // Deps.AppArmor
	marks     marks              // how far the start of each container got; on disk
	streams   *shim.Streams      // the sockets of the containers that have a Spec.Stream
	hidden    []string           // directories that no container may see, both as given and with symlinks resolved
	protected *protected.Finder  // finds what only containers with root's power may reach
	hostIDs   *hostids.Table     // IDs of containers' users on the host; nil: no user namespaces
	etc       *etcfiles.Store    // the containers' own files in /etc
	networks                     // the containers' network namespaces
	scanCache *scanCache         // what is known about the files of images
	uploads   *images.Masters    // Deps.Uploads
	bundles   bundleStore        // the unpacked bundles that containers mount
	inputs    *input.Store       // the overlays for Spec.Directory
	caches    *cache.Store       // for Spec.CacheKey
	seeding   *lanes.Lanes       // lets one launch at a time fill a volume, by its path
	clocks    cgroups1.Clocks    // the containers' CPU times, if no isolator measures them
	log       *slog.Logger
	progress  func(ids.ContainerID, images.Progress) // never nil
	writable  func(sandbox, dir string) error        // Deps.NewWritable; never nil
	locks     lockTable                              // per-container locks
	execs     execs                                  // counts the processes that Exec is running in each container
	shares    sharemount.Opener
	trials    sync.Map // the IDs of the containers of Try that could not be removed
	exited    sync.Map // the IDs of the containers whose exit Wait has seen, until their next removal

	trialSandbox trialSandbox // shared by the calls of Try that overlap
}

// New returns a Containerizer. Call Recover before the first Launch.
func New(cfg Config, d Deps) (*Containerizer, error) {
	if err := cfg.SetDefaults(); err != nil {
		return nil, err
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Clean(cfg.StateDir), 0o711); err != nil {
		return nil, fmt.Errorf("containerizer's state: %w", err)
	}
	shims, err := shim.NewGroups(ShimsDir(cfg.StateDir), cfg.Shim)
	if err != nil {
		return nil, err
	}
	c := newContainerizer(cfg, d, &containerdEngine{
		cfg: cfg, client: d.Daemon.Client(), images: d.Images, runcRoot: d.Daemon.RuncRoot(), shims: shims,
	})
	c.shims = shims
	if err := shims.InstallShortcut(filepath.Join(cfg.StateDir, "shim-shortcut")); err != nil { // the disk may be full
		c.log.Warn("containers will start a little slower", "err", err)
	}
	if c.streams, err = shim.OpenStreams(cfg.streamsDir()); err != nil {
		return nil, fmt.Errorf("prepare the directory of the streams: %w", err)
	}
	c.hidden = withSymlinkTargets(append(c.hidden, d.Daemon.Hidden()...))
	if _, err := c.protected.Find(); err != nil { // records a master that runs now, and may be stopped at the first launch
		c.log.Warn("tasks without an image will fail", "err", err)
	}
	c.hostIDs, err = openHostIDs(cfg, c.log)
	return c, err
}

// withSymlinkTargets returns paths, followed by the resolved form of each path that contains a
// symlink.
func withSymlinkTargets(paths []string) []string {
	all := slices.Clone(paths)
	for _, p := range paths {
		if to, err := filepath.EvalSymlinks(p); err == nil && to != p {
			all = append(all, to)
		}
	}
	return all
}

// newContainerizer returns a Containerizer that uses the engine e. Tests pass a fake.
func newContainerizer(cfg Config, d Deps, e engine) *Containerizer {
	c := &Containerizer{
		cfg: cfg, engine: e, isolators: d.Isolators, marks: cfg.marks(), hidden: append([]string{cfg.StateDir}, cfg.Hidden...),
		log: d.Log.With("component", "containerizer"), progress: d.Progress,
		etc: etcfiles.New(filepath.Join(cfg.StateDir, etcDir), "/etc"), scanCache: newScanCache(), seeding: lanes.New(1),
		uploads: d.Uploads, writable: d.NewWritable, appArmor: d.AppArmor,
	}
	c.protected = &protected.Finder{Paths: cfg.ProtectedPaths, UIDs: cfg.ProtectedUIDs, Memory: filepath.Join(cfg.StateDir, "masters.json")}
	c.networks.store = tasknet.New(cfg.networksDir(), d.Networks, c.log)
	c.bundles = bundleStore{bundles.New(filepath.Join(cfg.StateDir, bundlesDir), d.Uploads, d.AdmitBundle), c.seeding}
	c.inputs = &input.Store{Dir: filepath.Join(cfg.StateDir, inputsDir), Admit: d.AdmitMoved}
	c.caches = cache.Open(filepath.Join(cfg.StateDir, cachesDir), bootID())
	if c.writable == nil {
		c.writable = func(string, string) error { return nil }
	}
	if c.progress == nil {
		c.progress = func(ids.ContainerID, images.Progress) {}
	}
	return c
}

// context returns ctx with containerd's namespace.
func (c *Containerizer) context(ctx context.Context) context.Context {
	return namespaces.WithNamespace(ctx, c.cfg.Namespace)
}

// ErrEnded is returned, wrapped, when Launch is retried with the same Spec and the container has
// already run and exited. Call Wait to get its exit status.
var ErrEnded = fmt.Errorf("the container has already run and exited: %w", errs.Exists)

// ErrShimStuck is returned, wrapped, by the calls that need a container's shim while that shim does not answer.
var ErrShimStuck = shim.ErrStuck

// WatchShims calls report with the containers whose shims are stuck or dead: once at the start, and then after each change. It returns
// when ctx ends.
func (c *Containerizer) WatchShims(ctx context.Context, report func(shim.Faults)) {
	c.shims.Watch(ctx, report)
}

// ShimAnswers pings the shim of a container, and reports whether it has answered within a second.
func (c *Containerizer) ShimAnswers(ctx context.Context, id ids.ContainerID) bool {
	return c.shims.Answers(ctx, id)
}
