package shim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/containerd/api/types/runc/options"
	"github.com/containerd/containerd/api/types/task"
	"github.com/containerd/containerd/v2/core/mount"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"mezzo/containerizer/shim/bootstrap"
)

// container is one container of a shim.
type container struct {
	id, bundle string   // from containerd; bundle is the directory with the spec
	first      *process // PID 1 of the container, unless it shares a PID namespace

	// These are set before first.spawned is closed, and then never change. If first.child is nil, the creation has failed.
	runtime  *ociRuntime
	output   *output
	stream   *stream // nil unless a client gets the output
	uid, gid int     // the owner of the pipes of extra processes: the container's root
	// endsWithFirst says that the kernel kills all other processes when the first one exits. It is false if the creation has failed.
	endsWithFirst bool

	deleted bool // guarded by first.busy

	mu     sync.Mutex          // guards extras
	extras map[string]*process // by their IDs
}

func newContainer(r *taskapi.CreateTaskRequest) *container {
	return &container{
		id: r.GetID(), bundle: r.GetBundle(), extras: map[string]*process{},
		first: newProcess(nil, r.GetStdin(), r.GetStdout(), "", r.GetTerminal()),
	}
}

func (c *container) rootfs() string { return filepath.Join(c.bundle, "rootfs") }

// create mounts the container's root, and creates its first process, which then waits for start. After an error, nothing is left.
func (c *container) create(h *host, r *taskapi.CreateTaskRequest) (err error) {
	defer close(c.first.spawned)
	var o options.Options
	if err := proto.Unmarshal(r.GetOptions().GetValue(), &o); err != nil {
		return fmt.Errorf("decode the runtime's options: %w", err)
	}
	c.uid, c.gid = int(o.GetIoUid()), int(o.GetIoGid())
	if c.runtime, err = newRuntime(h, &o, bootstrap.Flag("-namespace"), c.bundle); err != nil {
		return err
	}
	if c.output, err = newOutput(h, r.GetStdout()); err != nil {
		return err
	}
	// The bootstrap needs this file if the shim dies, so it comes before all that must be undone.
	err = os.WriteFile(filepath.Join(c.bundle, bootstrap.Runtime), []byte(c.runtime.program+"\n"+c.runtime.root), 0o600)
	if err == nil && len(r.GetRootfs()) > 0 {
		if err = mount.All(mount.FromProto(r.GetRootfs()), c.rootfs()); err != nil {
			err = fmt.Errorf("mount the root file system: %w", err)
		}
	}
	if config := c.output.log.Stream; err == nil && config != nil {
		c.stream, err = newStream(*config)
	}
	var first *child
	if err == nil {
		first, err = c.spawnFirst()
	}
	if err == nil && c.stream != nil {
		err = c.stream.tap(c.output)
	}
	if err != nil {
		c.stream.close()
		c.output.close()
		c.first.close()
		_ = c.undo() // the bootstrap tries again
		return err
	}
	c.first.locked(func() { c.first.child = first })
	go c.output.copy()
	if c.stream != nil {
		c.startStream(h, first)
	}
	c.endsWithFirst = leadsNamespace(first.pid)
	if !c.endsWithFirst {
		go c.killRest(first)
	}
	return nil
}

// spawnFirst has the runtime create the first process, and connects its streams.
func (c *container) spawnFirst() (*child, error) {
	create := call{args: []string{"create", keepKeyring, "--bundle", c.bundle, c.id}, abort: c.first.spawning.Done()}
	if !c.first.hasTerminal {
		ends, err := c.output.fromPipes()
		defer ends[0].Close() // after an error it may be nil
		defer ends[1].Close()
		if err != nil {
			return nil, err
		}
		if err := errors.Join(ends[0].Chown(c.uid, c.gid), ends[1].Chown(c.uid, c.gid)); err != nil {
			return nil, err
		}
		create.files = []*os.File{nil, ends[0], ends[1]}
		if c.stream != nil && c.stream.Input {
			if create.files[0], c.stream.stdin, err = c.inputPipe(); err != nil {
				return nil, err
			}
			defer create.files[0].Close()
			if err := c.stream.holdInput(c.output.host); err != nil {
				return nil, err
			}
		}
		return c.runtime.spawn(create)
	}
	in, err := c.first.openInput()
	if err != nil {
		return nil, err
	}
	first, master, err := c.runtime.spawnWithTerminal(create)
	if err != nil {
		return nil, err
	}
	c.first.attachTerminal(master, in)
	return first, c.output.fromTerminal(master)
}

// leadsNamespace reports whether a process is the first of its PID namespace. The kernel then kills the others when it exits.
func leadsNamespace(pid int) bool {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if it has exited
	_, rest, _ := bytes.Cut(text, []byte("\nNSpid:"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	return bytes.HasSuffix(line, []byte("\t1"))
}

// killRest kills a container's other processes once the first has exited.
func (c *container) killRest(first *child) {
	<-first.exited
	c.first.busy.Lock()
	defer c.first.busy.Unlock()
	if !c.deleted {
		_ = c.signalAll(syscall.SIGKILL) // some versions refuse if none is left; delete kills them too
	}
}

func (c *container) signalAll(sig syscall.Signal) error {
	return c.runtime.run(call{args: []string{"kill", "--all", c.id, strconv.Itoa(int(sig))}})
}

// start begins the command of one of the container's processes.
func (c *container) start(ctx context.Context, p *process) (err error) {
	p.busy.Lock()
	defer p.busy.Unlock()
	target, now := p.state()
	if now != task.Status_CREATED || p != c.first && isClosed(p.spawned) {
		return status.Error(codes.FailedPrecondition, "the process was started before, or has exited")
	}
	if p == c.first {
		err = c.runtime.start(c.id, target)
	} else {
		defer close(p.spawned)
		defer context.AfterFunc(ctx, p.abort)()
		if err = c.spawnExtra(p); err != nil {
			p.close()
		}
	}
	p.locked(func() { p.started = err == nil })
	return err
}

// spawnExtra has the runtime start an extra process. Without a terminal, the process writes to the agent's named pipes themselves.
func (c *container) spawnExtra(p *process) error {
	in, inErr := p.openInput()
	out, outErr := p.openOutput(p.stdout)
	errOut, errOutErr := p.openOutput(p.stderr)
	if err := errors.Join(inErr, outErr, errOutErr); err != nil {
		return err
	}
	specRead, specWrite, err := os.Pipe()
	if err != nil {
		return err
	}
	defer specRead.Close()
	defer specWrite.Close()
	defer errOut.Close()
	exec := call{
		args: []string{"exec", "--detach", "--process", "/proc/self/fd/3", c.id}, files: []*os.File{3: specRead}, abort: p.spawning.Done(),
		// crun sets no OOM score for an extra process, which would inherit the shim's protection. The runtime can't create the process
		// before it has read the spec, so it gets the container's score in time.
		started: func(runtime *child) error {
			specRead.Close() // so that the write fails if the runtime exits
			defer specWrite.Close()
			if err := c.shareOOMScore(runtime); err != nil {
				return fmt.Errorf("give the process its container's OOM score: %w", err) // without a spec, the runtime fails
			}
			_, _ = specWrite.Write(p.spec) // the runtime reports a spec that is incomplete
			return nil
		},
	}
	if !p.hasTerminal {
		defer out.Close()
		stdin, err := c.pipeInput(p, in)
		if err != nil {
			return err
		}
		defer stdin.Close()
		copy(exec.files, []*os.File{stdin, out, errOut})
		if err := c.lend(exec.files[1:3]); err != nil {
			return err
		}
		extra, err := c.runtime.spawn(exec)
		p.locked(func() { p.child = extra })
		return err
	}
	extra, master, err := c.runtime.spawnWithTerminal(exec)
	if err != nil {
		if extra != nil {
			_, _ = c.runtime.children.signal(extra, syscall.SIGKILL) // it may have exited
		}
		return err
	}
	p.locked(func() { p.child = extra })
	p.attachTerminal(master, in)
	go func() {
		defer out.Close()
		copySmall(out, master)
	}()
	return nil
}

// lend prepares pipes for a process in the container: they block, and all its users can open them again, as /dev/stdout for example.
// Nobody else can reach them, because only the host's root can enter the directory of a named pipe.
func (c *container) lend(pipes []*os.File) error {
	for _, pipe := range pipes {
		if pipe == nil {
			continue
		}
		if err := control(pipe, func(fd int) error {
			return errors.Join(unix.SetNonblock(fd, false), unix.Fchown(fd, c.uid, c.gid), unix.Fchmod(fd, 0o666))
		}); err != nil {
			return fmt.Errorf("prepare %s: %w", pipe.Name(), err)
		}
	}
	return nil
}

// shareOOMScore gives a child the OOM score of the container's first process.
func (c *container) shareOOMScore(to *child) error {
	file := func(of *child) string { return fmt.Sprintf("/proc/%d/oom_score_adj", of.pid) }
	first, _ := c.first.state()
	var score []byte
	var err error
	if !c.runtime.children.whileAlive(first, func() { score, err = os.ReadFile(file(first)) }) {
		return nil // the container has exited, and the runtime will say so
	}
	if err != nil {
		return err
	}
	c.runtime.children.whileAlive(to, func() { err = os.WriteFile(file(to), score, 0) })
	return err
}

// thawAfter is how long a container may survive SIGKILL before the runtime is asked. With cgroups v1, a frozen one dies only when the
// runtime thaws it.
const thawAfter = time.Second

// signal sends a signal to one of the container's processes.
func (c *container) signal(p *process, sig syscall.Signal) error {
	target, _ := p.state()
	if target == nil {
		return status.Error(codes.FailedPrecondition, "the process has not started")
	}
	alive, err := c.runtime.children.signal(target, sig)
	if !alive {
		return status.Error(codes.NotFound, "the process has already exited")
	}
	if p == c.first && sig == syscall.SIGKILL {
		time.AfterFunc(thawAfter, func() {
			if !target.hasExited() {
				_ = c.runtime.run(call{args: []string{"kill", c.id, "KILL"}}) // it may have exited by now
			}
		})
	}
	return err
}

// delete removes a process that has exited or was never started. For the first one, it removes the container.
func (c *container) delete(p *process) error {
	p.abort()
	p.busy.Lock()
	defer p.busy.Unlock()
	if _, now := p.state(); now == task.Status_RUNNING {
		return status.Error(codes.FailedPrecondition, "the process still runs: kill it first")
	}
	if p == c.first {
		return c.destroy()
	}
	if !isClosed(p.spawned) {
		close(p.spawned)
	}
	p.close()
	return nil
}

// lastOutputTimeout is how long destroy waits for output that is still in the pipes. It normally takes no time, but a disk may hang.
const lastOutputTimeout = 10 * time.Second

// destroy kills and removes the container. The caller holds c.first.busy.
func (c *container) destroy() error {
	if c.deleted {
		return nil
	}
	if err := c.undo(); err != nil {
		return err
	}
	select {
	case <-c.output.complete:
	case <-time.After(lastOutputTimeout):
	}
	c.release()
	return nil
}

// abandon kills a container that containerd has forgotten, and leaves its bundle alone.
func (c *container) abandon() {
	c.first.abort()
	<-c.first.spawned
	first, _ := c.first.state()
	if first == nil {
		return
	}
	_, _ = c.runtime.children.signal(first, syscall.SIGKILL) // normally the bootstrap has killed it
	c.first.busy.Lock()
	defer c.first.busy.Unlock()
	if !c.deleted {
		c.release()
	}
}

// release closes all that the shim has open for the container. The caller holds c.first.busy.
func (c *container) release() {
	c.deleted = true
	close(c.output.stop)
	c.first.close()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.extras {
		p.abort()
		p.close()
	}
}

// undo removes what create has made outside the shim.
func (c *container) undo() error {
	first, _ := c.first.state()
	if err := c.runtime.delete(c.id, c.endsWithFirst && first.hasExited()); err != nil {
		return err
	}
	err := unix.Unmount(c.rootfs(), unix.MNT_DETACH)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, fs.ErrNotExist) { // EINVAL: a container without an image has no mount
		return fmt.Errorf("unmount the root file system: %w", err)
	}
	if err := os.Remove(filepath.Join(c.bundle, bootstrap.Runtime)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
