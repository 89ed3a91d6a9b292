// Command mezzo is the whole product in one binary: the daemons, and the
// user's commands.
//
//	mezzo master | agent | local          daemons
//	mezzo run | ps | top | logs | kill …  commands (package cli)
//	mezzo version | completion | help
//
// When invoked as mesos-master, mesos-agent, mesos-slave or mesos-local, it runs that
// daemon directly. The same binary is also containerd's shim, and a logger: the init functions of packages containerizer/shim and
// containerizer/logger then take over before main runs. In containers it runs as package internal/tasktool,
// or as its package workload.
// An agent starts it as package agent/volume/operation/worker for each snapshot or restore.
//
// This package only wires the others together: it turns flags into the Config of each
// component, creates the real dependencies, and cancels contexts on signals. Daemons log to
// stderr; stdout is for --help and --version. Daemons exit with 0 after a signal and with
// 1 after an error.
package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"mezzo/access/socket"
	"mezzo/agent/volume/operation"
	"mezzo/agent/volume/operation/worker"
	"mezzo/cli"
	"mezzo/cli/cluster"
	"mezzo/cli/masterlog"
	"mezzo/cmd/internal/program"
	_ "mezzo/internal/startheap" // saves each command three garbage collections
	"mezzo/internal/tasktool"
	"mezzo/internal/tasktool/workload"
)

func main() {
	d := program.Connect()
	os.Exit(run(process{
		args: os.Args, environ: d.Environ, stdin: d.Stdin, stdout: d.Stdout, stderr: d.Stderr,
		terminal: d.Terminal, keyboard: d.Keyboard, interrupts: d.Interrupts,
	}))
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
		if len(p.args) > 1 && p.args[1] == workload.Verb {
			return workload.Main(p.args[2:], p.stdout, p.stderr)
		}
		return tasktool.Main(p.args[1:], p.stdin, p.stdout, p.stderr)
	case operation.Worker.Name:
		return worker.Main(p.stdin, p.stdout)
	case "mesos-local":
		return newLocal(p, "mesos-local").main(p.args[1:])
	}
	return program.Run(p.args[1:], p.stderr, func(project cli.ProjectFlags, stderr io.Writer) *cobra.Command {
		p.project, p.stderr = project, stderr
		return rootCommand(p)
	})
}

// rootCommand builds the tree of commands, with their real dependencies. It has all of them, unless p.args names one of cli.Frequent.
func rootCommand(p process) *cobra.Command {
	d := cli.Deps{
		Stdout: p.stdout, Stderr: p.stderr, Stdin: p.stdin, Terminal: p.terminal, Keyboard: p.keyboard,
		Env:        func(name string) string { return lookupEnv(p.environ, name) },
		Environ:    p.environ,
		Interrupts: p.interrupts,
		Project:    p.project,
		Membership: func() cli.Membership { return membership(p) },
	}
	d = program.WithLogins(d, socket.Find)
	if len(p.args) > 1 {
		if only := cli.Frequent(d, p.args[1]); only != nil {
			return program.RootOf(d, versionText(), only)
		}
	}
	top := []*cobra.Command{
		doctorCommand(p, d), tokenCommand(p, d), initCommand(p), joinCommand(p), configCommand(p, d),
		newMaster(p, "mezzo master").command("master", "Run a master"),
		newAgent(p, "mezzo agent").command("agent", "Run an agent"),
		newLocal(p, "mezzo local").command("local", "Start a cluster on this machine, to try mezzo"),
	}
	logDeps := masterlog.Deps{Deps: d, Credentials: localCredentials}
	admin := []*cobra.Command{
		cluster.BackupCommand(d, restoreBackup), masterlog.Command(logDeps), masterlog.StateCommand(logDeps),
		prepareShutdownCommand(p), cleanupCommand(p),
	}
	return program.Root(d, versionText(), top, admin)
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

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
