package containerizer

import (
	"context"
	"time"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/ids"
	"mezzo/images"
	"mezzo/isolator"
)

// engine does the low-level work on containers: containerd, or a fake in tests. It keeps no state in this
// process.
//
// Errors have a class of package errs where one fits. If a container does not exist, it is errs.NotFound.
type engine interface {
	// image returns an image once it is on this machine and unpacked.
	image(ctx context.Context, ref string, p images.Policy, login images.Login, report func(images.Progress)) (images.Image, error)
	// prepare makes a root file system for a container, and keeps img from being pruned until remove. It
	// replaces what an earlier attempt left.
	prepare(ctx context.Context, id ids.ContainerID, img images.Image) (rootfs, error)
	// create creates a container whose process waits for start. waiting is the program that it runs meanwhile.
	create(ctx context.Context, n creation) (pid uint32, waiting program, err error)
	// start lets the waiting process become the container's command.
	start(ctx context.Context, id ids.ContainerID) error
	// wait waits for the exit of a created container. It may be called repeatedly, and works across restarts
	// of the engine and of this process.
	wait(ctx context.Context, id ids.ContainerID) (exit, error)
	// halt stops a container's process for good if it still waits for its start, and reports whether it did.
	// Otherwise the command has begun, and continues.
	halt(ctx context.Context, rec record, waiting program) (halted bool, err error)
	// startCut reports whether the start of a container that has ended began but never finished.
	startCut(id ids.ContainerID) bool
	// kill signals the first process. If the kernel would drop the signal, kill does what the signal does by
	// default. A process that has ended is not an error.
	kill(ctx context.Context, id ids.ContainerID, sig int) error
	// exec starts another process in a running container. describe receives the description of the first
	// process and returns that of the new one.
	exec(ctx context.Context, rec record, describe func(*specs.Process) (*specs.Process, error), s Streams) (process, error)
	// terminal opens the terminal of a running container that has one.
	terminal(ctx context.Context, id ids.ContainerID) (Terminal, error)
	// remove removes what prepare and create made. The container's processes must have ended. It may be
	// repeated.
	remove(ctx context.Context, id ids.ContainerID) error
	// list returns all containers whose label labelOwner is owner, and those that prepare, but not create, has
	// made something for; these have no labels.
	list(ctx context.Context, owner string) ([]record, error)
	// find returns one container.
	find(ctx context.Context, id ids.ContainerID) (record, error)
	// usage returns what the container uses now.
	usage(ctx context.Context, id ids.ContainerID) (isolator.Usage, error)
	// diskUsage returns how much the container wrote to its image's file system, in bytes and in inodes.
	diskUsage(ctx context.Context, id ids.ContainerID) (bytes, files int64, err error)
}

// rootfs is a container's root file system before its start.
type rootfs interface {
	// root returns the root's description in the OCI spec.
	root() *specs.Root
	// accounts returns the texts of /etc/passwd and /etc/group; empty if a file is missing.
	accounts(ctx context.Context) (passwd, group []byte, err error)
}

// creation is what create needs to know of a container.
type creation struct {
	id     ids.ContainerID
	image  string // full form of its name; empty if there is none
	spec   *specs.Spec
	labels map[string]string
	output string // URI that receives both streams, see logURI

	users   *users  // the container's user mapping; nil if it has the host's users
	sources sources // the opened sources of its mounts
	pins    pins    // where spec expects the sources
}

// record is what an engine knows of a container.
type record struct {
	id     ids.ContainerID
	labels map[string]string // nil if the container was prepared but never created
	state  state
	pid    uint32 // ID of its first process on the host; 0 if absent
}

// state is the state of a container's first process.
type state int

const (
	absent  state = iota // there is no process: it was never created, or its shim was lost
	created              // it waits for the start: the command has not begun
	running              // the command has begun
	stopped              // it has ended, and its exit can be read
)

// exit is the end of a container's first process.
type exit struct {
	code    int       // as Termination.Code
	at      time.Time // when it ended
	unknown bool      // code was lost
}
