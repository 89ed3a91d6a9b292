package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/execenv"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/reasons"
	"mezzo/api/views"
	"mezzo/client"
)

const execLong = `Run a command in the container of a running task. The command sees the task's files and
network, and shares its user and limits.

The exit code is the command's, or:
  125  the command could not run
  126  the command exists but can't be executed
  127  the command does not exist

The command reads your input. If your input and output are a terminal, it gets a terminal
too, and all keys go to the command; -T prevents that. Without a terminal, Ctrl-C
interrupts the command, and a second Ctrl-C kills it.

With --detach the command has no input, and its output is discarded. It ends at the latest
with the task, or when its agent restarts.

TASK is an ID, the beginning of an ID, or a name. For a service, the command runs in its
first healthy replica; web.2 is replica 2 of the service web.
` + fullIDHelp

const execExample = `  mezzo exec web -- cat /etc/hosts
  mezzo exec web sh
  mezzo exec -u postgres db psql < dump.sql
  mezzo exec -T -w /srv web tar c . > files.tar`

// execCommand returns `mezzo exec`, which runs a command in the container of a running task.
func execCommand(d Deps) *cobra.Command {
	var interactive, tty, noTTY, detach bool
	var user, workdir string
	var index int
	var env []string
	cmd := &cobra.Command{
		Use:               "exec [flags] TASK [--] COMMAND [ARG]...",
		Short:             "Run a command inside a running task",
		Long:              execLong,
		Example:           execExample,
		Args:              argCount(missingTask, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, 1, taskIDs(false /* includeEnded */)),
	}
	f := cmd.Flags()
	f.SetInterspersed(false) // flags after the command belong to the command
	f.BoolVarP(&interactive, "stdin", "i", true, "connect your stdin to the command; --stdin=false gives it no input")
	f.BoolVarP(&tty, "tty", "t", false, "give the command a terminal and connect yours to it (default: if you have one)")
	f.BoolVarP(&noTTY, "no-tty", "T", false, "give the command no terminal")
	f.BoolVarP(&detach, "detach", "d", false, "return once the command has started")
	f.StringVarP(&workdir, "workdir", "w", "", "`directory` in which the command starts (default: the task's)")
	f.IntVar(&index, "index", 0, "`number` of the service's replica; web.2 means the same")
	f.SetNormalizeFunc(terminalFlagNames)
	f.StringVarP(&user, "user", "u", "", "user to run as, `name or uid[:gid]` (default: the task's)")
	f.StringArrayVarP(&env, "env", "e", nil, "set an environment variable, `KEY=VALUE`; KEY alone copies yours; can be repeated")
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return &ExitError{Code: codeNotRun, Err: FlagError(c, err)} })
	// Don't use operatorCommand here, because interrupts must be forwarded to the remote process
	// instead of cancelling the context.
	var o options
	o.addFlags(cmd, d)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		op, err := newOperator(o.clusterFlags, d)
		if err != nil {
			return &ExitError{Code: codeNotRun, Err: err}
		}
		// Flag parsing stops at TASK, so a "--" after it is still in args.
		if len(args) > 1 && args[1] == "--" {
			args = append(args[:1:1], args[2:]...)
		}
		if len(args) < 2 {
			return &ExitError{Code: codeNotRun, Err: fmt.Errorf("missing COMMAND; usage: %s", cmd.UseLine())}
		}
		if index > 0 {
			args[0] += "." + strconv.Itoa(index)
		}
		if !f.Changed("tty") {
			tty = d.Keyboard != nil && interactive
		}
		if tty = tty && !noTTY && !detach; detach {
			env = append(env, execenv.Detach+"=true")
		}
		if workdir != "" && !path.IsAbs(workdir) {
			return &ExitError{Code: codeNotRun, Err: fmt.Errorf("--workdir %q: want an absolute path", workdir)}
		} else if workdir != "" {
			env = append(env, execenv.WorkingDir+"="+workdir)
		}
		if tty {
			// TERM goes first, so that --env can override it.
			env = append([]string{terminalType(d)}, env...)
		}
		variables, err := parseEnv(env, d.Env)
		if err != nil {
			return &ExitError{Code: codeNotRun, Err: err}
		}
		c := &v1.CommandInfo{Shell: proto.Bool(false), Value: &args[1], Arguments: args[1:], Environment: variables}
		if user != "" {
			c.User = &user
		}
		code, err := execInTask(cmd.Context(), d, op, args[0], c, execMode{interactive, tty, detach})
		err = withoutGuess(cmd, err)
		var exit *ExitError
		switch {
		case errors.As(err, &exit):
			return err
		case err != nil:
			return &ExitError{Code: codeNotRun, Err: err}
		}
		if code != 0 {
			return &ExitError{Code: code}
		}
		return nil
	}
	return cmd
}

// terminalType returns the "TERM=…" environment entry that describes the user's terminal.
func terminalType(d Deps) string { return "TERM=" + cmp.Or(d.Env("TERM"), "xterm") }

// runningContainer returns the container of a running task and a client of its agent.
func runningContainer(ctx context.Context, d Deps, op *operator, ref string) (*client.Agent, *v1.ContainerID, error) {
	_, to, container, err := runningTask(ctx, d, op, ref)
	return to, container, err
}

// runningTask is like runningContainer, and also returns the task.
func runningTask(ctx context.Context, d Deps, op *operator, ref string) (*views.Task, *client.Agent, *v1.ContainerID, error) {
	l, service, err := lookUpTaskOrService(ctx, d, op, ref, false /* includeEnded */)
	if err == nil && service != nil {
		if ref, err = service.runningTask(); err == nil {
			l, err = lookUp(ctx, op, ref, false /* includeEnded */)
		}
	}
	if err != nil {
		return nil, nil, nil, err
	}
	t, err := awaitTaskOrService(ctx, op, l, ref, false /* includeEnded */)
	switch {
	case err != nil:
		return nil, nil, nil, err
	case t.State == views.TaskStaging || t.State == views.TaskStarting:
		doing := strings.TrimSuffix("still starting: "+oneLine(t.Message), ": ")
		return nil, nil, nil, fmt.Errorf("task %s is %s; try again when `mezzo ps` shows it as RUNNING", t.ID, doing)
	case !t.isOnRegisteredAgent() || t.agent.Address == "":
		return nil, nil, nil, fmt.Errorf("task %s: its agent %s is not registered", t.ID, t.Agent)
	case t.Container == "":
		return nil, nil, nil, fmt.Errorf("task %s has no container yet: it is %s", t.ID, stateWord(t.State))
	}
	var container *v1.ContainerID
	for part := range strings.SplitSeq(t.Container, ".") { // agents choose the IDs of tasks' containers, without dots
		container = &v1.ContainerID{Value: &part, Parent: container}
	}
	return &t.Task, op.agentClient(t.agent), container, nil
}

// execMode says how a command is connected to the user.
type execMode struct{ interactive, tty, detach bool }

// execInTask runs a command in a task's container and returns its exit code.
func execInTask(ctx context.Context, d Deps, op *operator, ref string, c *v1.CommandInfo, mode execMode) (int, error) {
	to, parent, err := runningContainer(ctx, d, op, ref)
	if err != nil {
		return 0, err
	}
	// The command runs as a session: a container that is nested in the task's container, and lives
	// only as long as this request.
	id := newSessionID(parent)
	launch := &agent.Call_LaunchNestedContainerSession{ContainerId: id, Command: c}
	var keyboard Keyboard
	if mode.tty {
		keyboard = d.Keyboard
		if keyboard == nil {
			return 0, errors.New("--tty: this is not a terminal; leave --tty out")
		}
		columns, rows := keyboard.Size()
		launch.Container = &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), TtyInfo: client.TTYInfo(columns, rows)}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &attachment{d: d, client: to, id: id, cancel: cancel, stop: make(chan struct{})}
	defer s.end()
	err = to.Stream(ctx, &agent.Call{Type: agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(), LaunchNestedContainerSession: launch},
		d.Stdout, d.Stderr, func() {
			if !mode.detach {
				s.begin(ctx, mode.interactive, keyboard)
			}
		})
	switch code := launchFailureCode(err); code {
	case 0: // success, or another error, which is handled below
	case codeNotFound:
		return 0, &ExitError{Code: code, Err: fmt.Errorf("%s: not found in task %s", c.GetValue(), ref)}
	default:
		return 0, &ExitError{Code: code, Err: fmt.Errorf("%s: can't be executed in task %s: "+
			"it is not a program, or the user may not execute it", c.GetValue(), ref)}
	}
	if err != nil || mode.detach {
		return 0, err
	}
	return to.Wait(ctx, id)
}

// Exit codes for a command that could not be started, as in a shell.
const (
	codeNotFound      = 127
	codeNotExecutable = 126
)

// launchFailureCode maps the agent's error for a command that could not be started to a shell's exit
// code, 126 or 127. It returns 0 for any other error and for nil.
func launchFailureCode(err error) int {
	var status *client.Error
	switch {
	case !errors.As(err, &status):
	case status.Reason == reasons.CommandNotFound:
		return codeNotFound
	case status.Reason == reasons.CommandNotExecutable:
		return codeNotExecutable
	}
	return 0
}

// attachment forwards local input (stdin, terminal resizes and interrupts) to a process in a
// container. `mezzo exec` and `mezzo run -i` use it. The process's output is handled separately, by
// client.Agent.Stream.
type attachment struct {
	d        Deps
	client   *client.Agent
	id       *v1.ContainerID
	cancel   context.CancelFunc // aborts the session; may be nil if interrupts are not forwarded
	stop     chan struct{}      // closed to stop forwarding interrupts
	cleanups []func()
}

// end stops forwarding interrupts and resizes, and restores the terminal.
func (s *attachment) end() {
	close(s.stop)
	for _, f := range s.cleanups {
		f()
	}
}

// begin starts forwarding both interrupts and input.
func (s *attachment) begin(ctx context.Context, interactive bool, keyboard Keyboard) {
	go s.forwardInterrupts(ctx)
	s.connect(ctx, interactive, keyboard)
}

// connect opens the process's stdin. If keyboard is not nil, it switches the terminal to raw mode
// and forwards resizes. If interactive is true, it forwards the local stdin. If neither applies, the
// process gets EOF immediately.
func (s *attachment) connect(ctx context.Context, interactive bool, keyboard Keyboard) {
	in, err := s.client.AttachInput(ctx, s.id, func(error) {})
	if err != nil {
		return // the process has ended
	}
	if keyboard != nil {
		restore, err := keyboard.Raw()
		if err == nil {
			s.cleanups = append(s.cleanups, restore)
		}
		resized, stop := keyboard.Resized()
		s.cleanups = append(s.cleanups, stop)
		go func() {
			for range resized {
				if columns, rows := keyboard.Size(); in.Resize(columns, rows) != nil {
					return
				}
			}
		}()
	}
	switch {
	case interactive && s.d.Stdin != nil:
		go s.copyStdin(in)
	case keyboard == nil:
		in.SendEOF()
	}
}

// copyStdin copies the local stdin to the process and then sends EOF. It may outlive the session,
// because a read from a terminal can't be cancelled.
func (s *attachment) copyStdin(in *client.Input) {
	buf := make([]byte, 32<<10)
	for {
		n, err := s.d.Stdin.Read(buf)
		if n > 0 {
			if _, err := in.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			in.SendEOF()
			return
		}
	}
}

// forwardInterrupts sends the first interrupt to the process, and ends the session at the second.
func (s *attachment) forwardInterrupts(ctx context.Context) {
	for n := 0; ; n++ {
		select {
		case <-s.d.Interrupts:
		case <-s.stop:
			return
		}
		if n > 0 {
			s.cancel()
			return
		}
		if err := s.client.Signal(ctx, s.id, int32(syscall.SIGINT)); err != nil {
			s.cancel()
			return
		}
	}
}

func attachCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "attach TASK",
		Short: "Print the new output of a task until it ends",
		Long: "Print the new output of a task until it ends. For earlier output, use mezzo logs.\n\n" +
			"TASK is an ID, the beginning of an ID, or a name.\n" + fullIDHelp,
		Example:           "  mezzo attach web.1",
		Args:              argCount(missingTask, 1, 1),
		ValidArgsFunction: completeArguments(d, 1, taskIDs(false /* includeEnded */)),
	}
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, _ *options, args []string) error {
		to, id, err := runningContainer(ctx, d, op, args[0])
		if err != nil {
			return err
		}
		return to.Stream(ctx, &agent.Call{
			Type: agent.Call_ATTACH_CONTAINER_OUTPUT.Enum(), AttachContainerOutput: &agent.Call_AttachContainerOutput{ContainerId: id},
		}, d.Stdout, d.Stderr, nil)
	})
}
