package containerizer

import (
	"context"
	"time"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer/shim"
	"mezzo/images"
	"mezzo/isolator"
)

// engine does the low-level work on containers: containerd, or a fake in tests. It keeps no state in this
// process.
//
// Errors wrap a class from package errs where one fits, such as errs.NotFound if the container does
// not exist.
type engine interface {
	// image returns an image once it is on this machine and unpacked.
	image(ctx context.Context, ref string, p images.Policy, who images.Requester, report func(images.Progress)) (images.Image, error)
	// prepare creates a container's root file system, and protects img from pruning until remove is
	// called. It replaces anything left over from an earlier attempt.
	prepare(ctx context.Context, id ids.ContainerID, img images.Image) (rootfs, error)
	// create creates a container whose process blocks until start is called. It returns the PID and
	// a fingerprint of the blocked process. The fingerprint changes when the process execs the
	// container's command.
	create(ctx context.Context, ctr createRequest) (pid uint32, fingerprint program, err error)
	// start lets the waiting process exec the container's command.
	start(ctx context.Context, id ids.ContainerID) error
	// wait waits for the exit of a created container. It may be called repeatedly, and works across restarts
	// of the engine and of this process.
	wait(ctx context.Context, id ids.ContainerID) (exit, error)
	// halt suspends a container's process if it is still waiting for its start, so that the command
	// can never begin. A command that has already begun keeps running, and halt returns false. The
	// fingerprint must be the one that create returned.
	halt(ctx context.Context, rec record, fingerprint program) (halted bool, err error)
	// drain waits until the output of a container that has exited is in its sandbox.
	drain(ctx context.Context, id ids.ContainerID) error
	// kill signals the container's main process. It is not an error if the process has exited.
	kill(ctx context.Context, id ids.ContainerID, sig int) error
	// exec starts another process in a running container. describe receives the OCI spec of the
	// container and returns the spec for the new process.
	exec(ctx context.Context, rec record, describe func(*specs.Spec) (*specs.Process, error), s Streams) (process, error)
	// terminal opens the terminal of a running container that has one.
	terminal(ctx context.Context, id ids.ContainerID) (Terminal, error)
	// remove undoes prepare and create. The container's processes must have exited. It is
	// idempotent.
	remove(ctx context.Context, id ids.ContainerID) error
	// list returns the containers of one agent; owner is that agent's state directory, with which
	// its containers are labeled. The result also includes containers that were prepared but never
	// created, which have no labels.
	list(ctx context.Context, owner string) ([]record, error)
	// find returns one container. It fails with ErrShimStuck if the container's shim does not answer.
	find(ctx context.Context, id ids.ContainerID) (record, error)
	// labels returns the labels of a container. Unlike find, it does not need the shim.
	labels(ctx context.Context, id ids.ContainerID) (map[string]string, error)
	// setLabel replaces one label of a container.
	setLabel(ctx context.Context, id ids.ContainerID, key, value string) error
	// usage returns what the container uses now.
	usage(ctx context.Context, id ids.ContainerID) (isolator.Usage, error)
	// layerDir implements Containerizer.LayerDir.
	layerDir(ctx context.Context, id ids.ContainerID) (string, error)
}

// rootfs is a container's root file system before its start.
type rootfs interface {
	// root returns the root's description in the OCI spec.
	root() *specs.Root
	// accounts returns the contents of /etc/passwd and /etc/group; empty if a file is missing.
	accounts(ctx context.Context) (passwd, group []byte, err error)
}

// createRequest holds the arguments of engine.create.
type createRequest struct {
	id     ids.ContainerID
	image  string      // fully qualified image reference; empty if there is none
	spec   *specs.Spec // describes the command
	final  *specs.Spec // spec with the init. It has passed the check of the grant, and containerd gets it unchanged.
	labels map[string]string
	output shim.Log
	// shimGroup is the same for all containers that may share a shim. It is empty if the container needs its own.
	shimGroup string

	root    rootfs       // as prepare returned it
	users   *userMapping // the container's user mapping; nil if it has the host's users
	sources sources      // the files and directories to mount, already opened
	staging stagingDir   // where to bind-mount the sources; the mounts in spec point there
}

// record is what an engine knows of a container.
type record struct {
	id     ids.ContainerID
	labels map[string]string // nil if the container was prepared but never created
	state  state
	pid    uint32 // ID of its first process on the host; 0 if absent
	spec   []byte // the OCI spec from which it was created, in JSON; only Exec reads it
	// shimLate is set by engine.list if the container's shim has not answered at once. state and pid then have no meaning.
	shimLate bool
}

// state is the state of a container's first process.
type state int

const (
	absent  state = iota // there is no process: it was never created, or its shim was lost
	created              // it waits for the start: the command has not begun
	running              // the command has begun
	stopped              // it has exited, and its exit can be read
)

// exit is the exit status of a process in a container.
type exit struct {
	code    int       // exit code; 128 + the signal's number if a signal ended the process
	at      time.Time // when it ended
	unknown bool      // the exit code was lost with the shim
}
