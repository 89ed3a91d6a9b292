// Command mezzo is the whole product in one binary: the daemons, and the
// user's commands.
//
//	mezzo master | agent | local          daemons
//	mezzo run | ps | top | logs | kill …  commands (package cli)
//	mezzo version | completion | help
//
// Called mesos-master, mesos-agent, mesos-slave or mesos-local, it is that
// daemon. A container's logger is this binary too (package
// containerizer/logger).
//
// This package only connects the others: it turns flags into the Config of each
// component, creates the real dependencies, and ends contexts on signals. Daemons log to
// stderr; stdout is for --help and --version. Daemons exit with 0 after a signal and with
// 1 after an error.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"mezzo/access/authority"
	"mezzo/access/socket"
	"mezzo/cli"
	"mezzo/cli/login"
	"mezzo/internal/errs"
)

func main() {
	// An impatient user may press Ctrl-C several times before the first signal is handled.
	interrupts := make(chan os.Signal, 3)
	signal.Notify(interrupts, syscall.SIGINT, syscall.SIGTERM)
	// If the reader of our output ends, writes return EPIPE instead of ending this process.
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

// process is what the operating system passes to a program.
type process struct {
	args, environ  []string
	stdin          io.Reader
	stdout, stderr io.Writer
	terminal       cli.Terminal // stdout; nil if it is not a terminal
	keyboard       cli.Keyboard // stdin; nil unless stdin and stdout are a terminal
	interrupts     <-chan os.Signal
}

// run runs the program that args[0] names, and returns the exit code.
func run(p process) int {
	switch filepath.Base(p.args[0]) {
	case "mesos-master":
		return newMaster(p, "mesos-master").main(p.args[1:])
	case "mesos-agent", "mesos-slave":
		return newAgent(p, filepath.Base(p.args[0])).main(p.args[1:])
	case "mesos-local":
		return newLocal(p, "mesos-local").main(p.args[1:])
	}
	root := rootCommand(p)
	root.SetArgs(p.args[1:])
	err := root.ExecuteContext(context.Background())
	var exit *cli.ExitError
	switch {
	case err == nil:
		return 0
	case unread(err):
		return codeUnread
	case errors.As(err, &exit):
		if exit.Err != nil {
			fmt.Fprintf(p.stderr, "mezzo: %s\n", errs.Text(exit.Err))
		}
		return exit.Code
	}
	fmt.Fprintf(p.stderr, "mezzo: %s\n", errs.Text(err))
	return 1
}

const codeUnread = 141 // 128 + SIGPIPE, the code of a shell

// unread returns whether err means that the reader of our output has ended, as in `mezzo ps | head`. That
// does not deserve an error message.
func unread(err error) bool {
	var file *fs.PathError // an error of a network connection is not a PathError
	return errors.As(err, &file) && errors.Is(file, syscall.EPIPE)
}

func rootCommand(p process) *cobra.Command {
	root := &cobra.Command{
		Use:   "mezzo",
		Short: "A cluster manager for containers",
		Long: `mezzo runs containers on a cluster of machines. A master offers the resources of
its agents to frameworks, and agents run the tasks that the frameworks launch.

To try it, start a cluster on this machine:
  sudo mezzo local

Then run a task from another terminal:
  mezzo run --image busybox -- echo hello`,
		Version:       versionText(),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetFlagErrorFunc(cli.FlagError)
	root.SetOut(p.stdout)
	root.SetErr(p.stderr)
	root.SetVersionTemplate("mezzo {{.Version}}\n")
	root.AddGroup(
		&cobra.Group{ID: "use", Title: "Tasks:"},
		&cobra.Group{ID: "operate", Title: "Cluster:"},
		&cobra.Group{ID: "daemon", Title: "Daemons:"},
	)
	env := func(name string) string { return lookup(p.environ, name) }
	logins := login.Store{Path: login.DefaultPath(env)}
	deps := cli.Deps{
		Stdout: p.stdout, Stderr: p.stderr, Stdin: p.stdin, Terminal: p.terminal, Keyboard: p.keyboard,
		Env:    env,
		Now:    time.Now,
		Master: authority.CheckMaster,
		HTTP: &http.Client{Transport: &login.Transport{
			Store: logins, Master: authority.CheckMaster, Now: time.Now, Local: socket.Find,
			Base: &http.Transport{
				DialContext:     (&net.Dialer{Timeout: 5 * time.Second}).DialContext, // short, because another master may answer
				IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 4,
			},
		}},
		Interrupts: p.interrupts,
		Background: background,
	}
	groups := map[string][]*cobra.Command{
		"use":     cli.TaskCommands(deps),
		"operate": append(cli.ClusterCommands(deps), cli.LoginCommands(deps, logins)...),
	}
	for group, commands := range groups {
		for _, c := range commands {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	for _, c := range []*cobra.Command{logCommand(p), stateCommand(p), tokenCommand(p, deps), aclCommand(p)} {
		c.GroupID = "operate"
		root.AddCommand(c)
	}
	root.AddCommand(
		newMaster(p, "mezzo master").command("master", "Run a master"),
		newAgent(p, "mezzo agent").command("agent", "Run an agent"),
		newLocal(p, "mezzo local").command("local", "Run a master and agents in one process"),
		&cobra.Command{
			Use: "version", Short: "Print the version", Args: cobra.NoArgs,
			Run: func(*cobra.Command, []string) { fmt.Fprintf(p.stdout, "mezzo %s\n", versionText()) },
		},
	)
	cli.Root(root, p.args[1:])
	return root
}

// lookup returns the value of a variable in environ. If it is there more than once, the
// last one counts.
func lookup(environ []string, name string) (value string) {
	for _, v := range environ {
		if len(v) > len(name) && v[len(name)] == '=' && v[:len(name)] == name {
			value = v[len(name)+1:]
		}
	}
	return value
}
