package containerizer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/wire/grant"
	"mezzo/containerizer/dockerrun"
	"mezzo/containerizer/speccheck"
	"mezzo/internal/pause"
	"mezzo/internal/tasktool"
	"mezzo/isolator/freezer"
)

// ExecSpec describes an extra process to start in a running container, as `docker exec` does. The process
// has the same namespaces, cgroup, capabilities and seccomp filter as the container's first process. Empty
// fields take their values from the first process, too.
type ExecSpec struct {
	// If Shell is set, Value is a command line for /bin/sh. Otherwise Value is the program, and Args
	// is its argv, including argv[0]. Value is required: it does not default to the image's command.
	Shell bool
	Value string
	Args  []string

	Env        []string // KEY=VALUE pairs that override the container's variables
	User       string   // user name or UID, optionally followed by :group or :gid
	WorkingDir string
	TTY        *Window // size of the process's own terminal; nil: it has none
	Detached   bool    // nobody will see its output or its exit code

	Grant *grant.Grant // limits User; without one, the process is refused
}

// Window is the size of a terminal, in characters.
type Window struct{ Rows, Columns uint16 }

// Streams are the input and the output of a process. Without Stdin the input is empty; without a writer the
// output is dropped. With a terminal, all output goes to Stdout.
type Streams struct {
	// Only io.EOF from Stdin ends the input. After another error, the process waits until it is killed.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// Process is an extra process that Exec started in a container. The caller must Close it.
// Its descendants are killed when it ends, and it ends with the agent at the latest.
type Process interface {
	// Wait waits until the process has exited and its output was delivered, and returns the exit code. If the
	// exit code was lost, unknown is true.
	Wait(ctx context.Context) (code int, unknown bool, err error)
	// Resize sets the size of the process's terminal. Unlike ExecSpec.TTY, w may be 0×0.
	Resize(ctx context.Context, w Window) error
	// Signal sends a signal to the process. It returns nil if the process has already ended.
	Signal(ctx context.Context, sig syscall.Signal) error
	// Close kills the process if it still runs, and frees its resources.
	Close(ctx context.Context) error
}

// process is an extra process as the engine (containerd, or a fake in tests) provides it.
type process interface {
	// wait blocks until the process has exited and its output has been copied.
	wait(ctx context.Context) (exit, error)
	resize(ctx context.Context, w Window) error
	signal(ctx context.Context, sig syscall.Signal) error
	// hostPID returns the ID of the process on the host. All processes that it starts remain its descendants.
	hostPID() uint32
	// remove kills the process if it still runs, and frees its resources. It is idempotent.
	remove(ctx context.Context) error
}

// countedProcess is the Process that Exec returns. It counts against maxExecs until Close.
type countedProcess struct {
	p       process
	release func()    // subtracts the process from its container's count
	once    sync.Once // makes sure that release is called only once
}

// maxExecs is the largest number of extra processes in a container.
const maxExecs = 64

// Exec starts an extra process in a running container.
//
// Errors: errs.NotFound if there is no such container, errs.Conflict if it does not run or is frozen,
// errs.Exhausted if it has 64 extra processes already, errs.Invalid if s is invalid, errs.Forbidden if s.Grant forbids the user.
// If the command can't be run, the error is a *CommandError.
func (c *Containerizer) Exec(ctx context.Context, id ids.ContainerID, s ExecSpec, io Streams) (Process, error) {
	x, err := c.exec(ctx, id, &s, io)
	if err != nil {
		return nil, fmt.Errorf("run a process in container %s: %w", id, err)
	}
	return x, nil
}

// exec does the work of Exec.
func (c *Containerizer) exec(ctx context.Context, id ids.ContainerID, s *ExecSpec, io Streams) (*countedProcess, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	rec, err := c.engine.find(ctx, id)
	if err != nil {
		return nil, err
	}
	if rec.state != running {
		return nil, fmt.Errorf("the container is not running: %w", errs.Conflict)
	}
	if err := awaitThaw(ctx, rec); err != nil {
		return nil, err
	}
	if err := c.inputs.Refresh(string(id), rec.pid); err != nil {
		c.log.Warn("a process may see output files that have been rotated", "container_id", id, "err", err)
	}
	if s.Detached {
		if err := c.tryDetached(ctx, rec, s); err != nil {
			return nil, err
		}
	}
	entry, release, err := c.execs.enter(id)
	if err != nil {
		return nil, err
	}
	defer close(entry.started)
	describe := func(o *specs.Spec) (*specs.Process, error) {
		p, err := c.authorizedProcess(s, o, rec)
		if err == nil {
			c.appArmor.Rejoin(p)
		}
		return p, err
	}
	p, err := c.engine.exec(ctx, rec, describe, io)
	if err != nil {
		release()
		return nil, err
	}
	entry.pid = p.hostPID()
	return &countedProcess{p: p, release: release}, nil
}

// exitCannotEnter is the exit code of dockerrun.InDirectory and tasktool.InDirectory if they can't enter the directory.
const exitCannotEnter = 125

// tryDetached returns an error if a process that enters its working directory by itself (see setWorkingDir) can't do that, or would
// not find its command there. Both happen only after the process has started, so a detached process would fail unnoticed.
func (c *Containerizer) tryDetached(ctx context.Context, rec record, s *ExecSpec) error {
	spec, err := decodeSpec(rec.spec)
	if err != nil {
		return err
	}
	p, err := c.authorizedProcess(s, spec, rec)
	if err != nil {
		return err
	}
	dir := s.dirToEnter(p, speccheck.HasImage(spec), rec.labels[labelUnixUser] != "")
	if dir == "" {
		return nil
	}
	// An image without a shell gives another exit code.
	trial, err := c.exec(ctx, rec.id, &ExecSpec{Shell: true, Value: ":", User: s.User, WorkingDir: dir, Grant: s.Grant}, Streams{})
	if err != nil {
		return err
	}
	code, unknown, err := trial.Wait(ctx)
	if err == nil && !unknown && code == exitCannotEnter {
		err = invalid("can't enter the working directory %q: check that it exists, and that the command's user may enter it", dir)
	}
	if err := cmp.Or(err, trial.Close(ctx)); err != nil {
		return err
	}
	p.Args, p.Cwd = s.argv(), dir
	return lookUpCommand(rec.pid, p, rec.labels)
}

// awaitThaw waits while a container is frozen for a moment, and fails if it stays frozen. A new process would hang there.
func awaitThaw(ctx context.Context, rec record) error {
	const patience = 3 * time.Second
	cgroup, err := freezer.Find(rec.id, rec.pid)
	for err == nil && cgroup.Paused() { // a snapshot's pause has a limit of its own
		if err := pause.For(ctx, retryMin); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for err == nil && cgroup.Frozen() {
		if pause.For(ctx, retryMin) != nil {
			return fmt.Errorf("the container is frozen; `mezzo describe` says how to release it: %w", errs.Conflict)
		}
	}
	return nil
}

func (x *countedProcess) Wait(ctx context.Context) (code int, unknown bool, err error) {
	e, err := x.p.wait(ctx)
	return e.code, e.unknown, err
}

func (x *countedProcess) Resize(ctx context.Context, w Window) error { return x.p.resize(ctx, w) }

func (x *countedProcess) Signal(ctx context.Context, sig syscall.Signal) error {
	return x.p.signal(ctx, sig)
}

func (x *countedProcess) Close(ctx context.Context) error {
	err := x.p.remove(ctx)
	x.once.Do(x.release)
	return err
}

// validate rejects a terminal without rows or columns.
func (w Window) validate() error {
	if w.Rows == 0 || w.Columns == 0 {
		return invalid("terminal must have at least 1 row and 1 column, got %d rows and %d columns", w.Rows, w.Columns)
	}
	return nil
}

// validate checks s by the same rules as the command of a Spec.
func (s *ExecSpec) validate() error {
	if s.Value == "" {
		return invalid("missing command")
	}
	if s.TTY != nil {
		if err := s.TTY.validate(); err != nil {
			return err
		}
	}
	if s.WorkingDir != "" {
		if err := checkWorkingDir(s.WorkingDir); err != nil {
			return err
		}
	}
	return (&Spec{Value: s.Value, Args: s.Args, Env: s.Env, User: s.User}).validateCommand()
}

// argv returns the command line of the new process.
func (s *ExecSpec) argv() []string {
	switch {
	case s.Shell:
		return []string{"/bin/sh", "-c", s.Value}
	case len(s.Args) > 0:
		return append([]string{s.Value}, s.Args[1:]...) // Args[0] is the program's name, which Value replaces
	}
	return []string{s.Value}
}

// process returns the OCI description of the new process: a copy of the first process's description, with
// s applied. pid is the first process's ID; user names are looked up in its root directory.
func (s *ExecSpec) process(first *specs.Process, pid uint32) (*specs.Process, error) {
	p := *first
	p.Args = s.argv()
	p.Env = mergeEnv(first.Env, s.Env)
	if s.User != "" {
		acct := superuser
		if needsLookup(s.User) { // false for the usual spellings of root
			passwd, group, err := readAccounts(fmt.Sprintf("/proc/%d/root", pid))
			if err != nil {
				return nil, fmt.Errorf("read the container's accounts: %w", err)
			}
			if acct, err = findAccount(s.User, passwd, group); err != nil {
				return nil, err
			}
		}
		if err := checkMapped(pid, acct.ids()); err != nil {
			return nil, err
		}
		p.User = acct.User
		if hasDefaultHome(first, pid) {
			p.Env = mergeEnv(first.Env, append([]string{"HOME=" + acct.home}, s.Env...))
		}
	}
	p.Terminal, p.ConsoleSize = s.TTY != nil, nil
	if s.TTY != nil {
		p.ConsoleSize = &specs.Box{Height: uint(s.TTY.Rows), Width: uint(s.TTY.Columns)}
	}
	return &p, nil
}

// setWorkingDir makes p, the result of s.process, start in s.WorkingDir or else in the working directory of its task. Without an
// image, the process enters that directory by itself, with the permissions of its user; see dockerrun.InDirectory.
// So does a process that is tied to the Unix user of its account.
func (s *ExecSpec) setWorkingDir(p *specs.Process, hasImage, hasUnixUser bool) {
	switch dir := s.dirToEnter(p, hasImage, hasUnixUser); {
	case dir == "":
		p.Cwd = path.Clean(cmp.Or(s.WorkingDir, p.Cwd))
	case hasImage:
		p.Args = tasktool.InDirectory(dir, p.Args)
	default:
		p.Args = dockerrun.InDirectory(dir, p.Args)
	}
}

// dirToEnter returns the working directory that p must enter by itself, or "" if the runtime enters it.
func (s *ExecSpec) dirToEnter(p *specs.Process, hasImage, hasUnixUser bool) string {
	if hasImage && !hasUnixUser {
		return ""
	}
	dir := s.WorkingDir
	for _, kv := range p.Env {
		if ofTask, ok := strings.CutPrefix(kv, labels.ExecWorkingDir+"="); ok {
			dir = cmp.Or(dir, ofTask)
		}
	}
	return dir
}

// mergeEnv merges two lists of KEY=VALUE pairs. If a key is in both, the value in overrides wins.
func mergeEnv(env, overrides []string) []string {
	indexByKey := make(map[string]int)
	var out []string
	for _, kv := range slices.Concat(env, overrides) {
		key, _, _ := strings.Cut(kv, "=")
		if i, ok := indexByKey[key]; ok {
			out[i] = kv
			continue
		}
		indexByKey[key] = len(out)
		out = append(out, kv)
	}
	return out
}

// execs lists the extra processes of each container. The zero value is ready to use.
type execs struct {
	mu   sync.Mutex
	byID map[ids.ContainerID][]*execEntry // a container without any has no entry
}

// execEntry is an extra process that is starting, or has not been closed yet.
type execEntry struct {
	started chan struct{} // closed when the start has succeeded or failed
	pid     uint32        // on the host; 0 if the start has failed. Read it only after started is closed.
}

// enter adds a process to a container's list. The returned function removes it again.
//
// Errors: errs.Exhausted if the container already has maxExecs extra processes.
func (e *execs) enter(id ids.ContainerID) (entry *execEntry, leave func(), err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.byID[id]) >= maxExecs {
		return nil, nil, fmt.Errorf("the container already has %d extra processes, end one first: %w", maxExecs, errs.Exhausted)
	}
	if e.byID == nil {
		e.byID = make(map[ids.ContainerID][]*execEntry)
	}
	entry = &execEntry{started: make(chan struct{})}
	e.byID[id] = append(e.byID[id], entry)
	return entry, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.byID[id] = slices.DeleteFunc(e.byID[id], func(other *execEntry) bool { return other == entry }); len(e.byID[id]) == 0 {
			delete(e.byID, id)
		}
	}, nil
}

// list returns the extra processes of a container.
func (e *execs) list(id ids.ContainerID) []*execEntry {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.byID[id])
}
