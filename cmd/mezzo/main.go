// Command mezzo is the whole product in one binary: the daemons, and the
// user's commands.
//
//	mezzo master | agent | local          daemons
//	mezzo run | ps | top | logs | kill …  commands (package cli)
//	mezzo version | completion | help
//
// When invoked as mesos-master, mesos-agent, mesos-slave or mesos-local, it runs that
// daemon directly. The same binary also serves as each container's logger process: the init function
// of package containerizer/logger then takes over before main runs. In containers it runs as package internal/tasktool.
// An agent starts it as package agent/steps/worker for each snapshot or restore.
//
// This package only wires the others together: it turns flags into the Config of each
// component, creates the real dependencies, and cancels contexts on signals. Daemons log to
// stderr; stdout is for --help and --version. Daemons exit with 0 after a signal and with
// 1 after an error.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"mezzo/access/authority"
	"mezzo/access/socket"
	"mezzo/agent/steps"
	"mezzo/agent/steps/worker"
	"mezzo/api/errs"
	"mezzo/cli"
	"mezzo/client/login"
	"mezzo/internal/liveness"
	"mezzo/internal/tasktool"
)

func main() {
	// An impatient user may press Ctrl-C several times before the first signal is handled.
	interrupts := make(chan os.Signal, 3)
	signal.Notify(interrupts, syscall.SIGINT, syscall.SIGTERM)
	// Catch SIGPIPE, so that writes to a closed pipe return EPIPE instead of killing this process.
	// signal.Ignore would do the same, but tasks would inherit it.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	p := process{args: os.Args, environ: os.Environ(), stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, interrupts: interrupts}
	if term.IsTerminal(int(os.Stdout.Fd())) {
		t := terminal{in: int(os.Stdin.Fd()), out: int(os.Stdout.Fd())}
		p.terminal = t
		if term.IsTerminal(t.in) {
			p.keyboard = t
		}
	}
	os.Exit(run(p))
}

// process holds the arguments, environment, standard streams and signals of the program. Tests pass
// their own to run the whole program in-process.
type process struct {
	args, environ  []string
	stdin          io.Reader
	stdout, stderr io.Writer
	terminal       cli.Terminal // stdout; nil if it is not a terminal
	keyboard       cli.Keyboard // stdin; nil unless stdin and stdout are a terminal
	interrupts     <-chan os.Signal
	project        cli.ProjectFlags // the flags before the command; run sets it
}

// run runs the program that args[0] names, and returns the exit code.
func run(p process) int {
	switch filepath.Base(p.args[0]) {
	case "mesos-master":
		return newMaster(p, "mesos-master").main(p.args[1:])
	case "mesos-agent", "mesos-slave":
		return newAgent(p, filepath.Base(p.args[0])).main(p.args[1:])
	case tasktool.Name:
		return tasktool.Main(p.args[1:], p.stdin, p.stdout, p.stderr)
	case steps.WorkerName:
		return worker.Main(p.stdin, p.stdout)
	case "mesos-local":
		return newLocal(p, "mesos-local").main(p.args[1:])
	}
	project, args, err := cli.CutProjectFlags(p.args[1:])
	if err == nil {
		p.project = project
		root := rootCommand(p)
		root.SetArgs(append([]string{}, args...)) // for nil, cobra would read os.Args
		err = root.ExecuteContext(context.Background())
	}
	var exit *cli.ExitError
	switch {
	case err == nil:
		return 0
	case isBrokenPipe(err):
		return exitBrokenPipe
	case errors.As(err, &exit):
		if exit.Err != nil {
			fmt.Fprintf(p.stderr, "mezzo: %s\n", errs.Text(exit.Err))
		}
		return exit.Code
	}
	fmt.Fprintf(p.stderr, "mezzo: %s\n", errs.Text(err))
	return 1
}

const exitBrokenPipe = 141 // 128 + SIGPIPE, as a shell would report it

// isBrokenPipe reports whether err means that the reader of our output has exited, as in `mezzo ps |
// head`. The program then exits without an error message.
func isBrokenPipe(err error) bool {
	var file *fs.PathError // an error of a network connection is not a PathError
	return errors.As(err, &file) && errors.Is(file, syscall.EPIPE)
}

// rootCommand builds the tree of all commands, with their real dependencies.
func rootCommand(p process) *cobra.Command {
	root := &cobra.Command{
		Use:   "mezzo",
		Short: "A cluster manager for containers",
		Long: `mezzo runs containers on a cluster of machines. Masters decide where each task runs,
and an agent on each machine runs it.

To try it, start a cluster on this machine:
  sudo mezzo local

Then run a container from another terminal:
  mezzo run busybox echo hello

Or run the services of a Compose file:
  mezzo up

-f FILE, -p PROJECT, --profile and --env-file before any command choose the project:
  mezzo -f prod.yaml logs web

A noun works in singular and plural, and lists when it stands alone or with ls:
mezzo volumes, mezzo volume ls. Only agent and master are the daemons.`,
		Version:       versionText(),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetOut(p.stdout)
	root.SetErr(p.stderr)
	root.SetVersionTemplate("mezzo {{.Version}}\n")
	env := func(name string) string { return lookupEnv(p.environ, name) }
	// This transport authenticates requests, with a saved login or through a local admin socket.
	logins := &login.Transport{
		Store: login.Store{Path: login.DefaultPath(env)}, VerifyMaster: authority.CheckMaster, Now: time.Now, Local: socket.Find,
		Base: liveness.Transport(nil),
	}
	deps := cli.Deps{
		Stdout: p.stdout, Stderr: p.stderr, Stdin: p.stdin, Terminal: p.terminal, Keyboard: p.keyboard,
		Env:        env,
		Environ:    p.environ,
		Now:        time.Now,
		HTTP:       &http.Client{Transport: logins},
		Logins:     logins,
		Interrupts: p.interrupts,
		Project:    p.project,
		Membership: func() cli.Membership { return membership(p) },
	}
	root.AddCommand(slices.Concat(cli.ServiceCommands(deps), cli.TaskCommands(deps), cli.ClusterCommands(deps), cli.LoginCommands(deps))...)
	root.AddCommand(
		doctorCommand(p, deps), cli.BackupCommand(deps, restoreBackup), logCommand(p, deps), stateCommand(p, deps),
		tokenCommand(p, deps), aclCommand(deps), initCommand(p), joinCommand(p), configCommand(p, deps), versionCommand(deps),
		newMaster(p, "mezzo master").command("master", "Run a master"),
		newAgent(p, "mezzo agent").command("agent", "Run an agent"),
		newLocal(p, "mezzo local").command("local", "Start a cluster on this machine, to try mezzo"),
	)
	cli.Root(root) // must follow all AddCommand calls
	return root
}

func versionCommand(d cli.Deps) *cobra.Command {
	c := &cobra.Command{Use: "version", Short: "Print the version", Example: "  mezzo version"}
	return cli.PrintCommand(d, c, map[string]string{"version": versionText()}, func() error {
		_, err := fmt.Fprintf(d.Stdout, "mezzo %s\n", versionText())
		return err
	})
}

// lookupEnv returns the value of a variable in environ, or "" if it is not set. If the variable
// occurs more than once, the last value wins.
func lookupEnv(environ []string, name string) (value string) {
	for _, v := range environ {
		if len(v) > len(name) && v[len(name)] == '=' && v[:len(name)] == name {
			value = v[len(name)+1:]
		}
	}
	return value
}
