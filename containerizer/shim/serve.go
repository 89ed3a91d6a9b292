package shim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/ttrpc"
	"golang.org/x/sys/unix"

	"mezzo/containerizer/shim/bootstrap"
)

func init() {
	if _, ok := bootstrap.Dir(os.Args); ok { // the bootstrap has exited for all other command lines
		if err := serve(os.Args[len(os.Args)-1]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// gcPercent keeps the heap near 2 MB. Go's default would let it grow to 4 MB before each collection.
const gcPercent = 50

// serve is the main function of a shim. It returns when its group has no more containers.
func serve(group string) error {
	debug.SetGCPercent(gcPercent)
	// When the machine shuts down, all processes get SIGTERM at once. Children would inherit a signal that is ignored, so catch it.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE)
	file := os.NewFile(bootstrap.ListenerFD, "listener")
	listener, err := net.FileListener(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	null, err := openNull()
	if err != nil {
		return err
	}
	children, err := newReaper()
	if err != nil {
		return err
	}
	h := &host{children: children, null: null, env: runtimeEnvironment(os.Environ()), group: group, released: make(chan struct{}, 1)}
	server, err := ttrpc.NewServer(ttrpc.WithServerHandshaker(h))
	if err != nil {
		return err
	}
	s := &service{host: h, containers: map[string]*container{}, changed: make(chan struct{}, 1)}
	taskapi.RegisterTTRPCTaskService(server, s)
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(context.Background(), listener) }()
	return s.awaitEnd(failed)
}

// openNull opens /dev/null on a read-only mount of its own. Reads and writes work as usual, but nobody can change the file's mode or
// owner through the descriptor. Containers get it as their input, and the file is the host's: a container's root without a user
// namespace could take it from all other users, and an older crun would give it to the container's user.
//
// Linux before 5.12 can't make that mount, and gets the plain file.
//
// Source: crun's issue 1845.
func openNull() (*os.File, error) {
	path := os.DevNull
	tree, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC) // it stays open: an unmount is slow
	if err == nil {
		err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	}
	if err == nil {
		path = fmt.Sprint("/proc/self/fd/", tree)
	}
	return os.OpenFile(path, os.O_RDWR, 0)
}

// runtimeEnvironment returns a shim's environment without what is meant only for the shim or for containerd. With NOTIFY_SOCKET, runc
// would give a container the socket of containerd's systemd unit.
func runtimeEnvironment(env []string) []string {
	return slices.DeleteFunc(env, func(kv string) bool {
		return slices.Contains(bootstrap.Environment, kv) || strings.HasPrefix(kv, "NOTIFY_SOCKET=") || strings.HasPrefix(kv, "LISTEN_")
	})
}

// host is what all containers of a shim use. Only its counters change.
type host struct {
	children *reaper
	null     *os.File     // /dev/null, from openNull
	env      []string     // of the runtime
	group    string       // the directory of the shim's group
	streams  atomic.Int32 // counts the streams that have not ended; they keep the shim alive

	connections atomic.Int32  // counts the open connections to the shim's socket
	released    chan struct{} // gets a value when one of the two counters has fallen
}
