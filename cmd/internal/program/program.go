// Package program has what cmd/mezzo and cmd/mezzo-macos share: the streams, signals and exit code of the process, and
// the commands that need nothing but a cluster's API.
package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"mezzo/access/authority"
	"mezzo/api/mezzo/failure"
	"mezzo/cli"
	"mezzo/client/login"
	"mezzo/internal/liveness"
)

// Connect catches the signals of this process, and returns them with its streams, terminal and environment.
func Connect() cli.Deps {
	// An impatient user may press Ctrl-C several times before the first signal is handled.
	interrupts := make(chan os.Signal, 3)
	signal.Notify(interrupts, syscall.SIGINT, syscall.SIGTERM)
	// Catch SIGPIPE, so that writes to a closed pipe return EPIPE instead of killing this process.
	// signal.Ignore would do the same, but tasks would inherit it.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	d := cli.Deps{Env: os.Getenv, Environ: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Interrupts: interrupts}
	if term.IsTerminal(int(os.Stdout.Fd())) {
		t := terminal{in: int(os.Stdin.Fd()), out: int(os.Stdout.Fd())}
		d.Terminal = t
		if term.IsTerminal(t.in) {
			d.Keyboard = t
		}
	}
	return d
}

// WithLogins returns d with the clock, and with an HTTP client that authenticates requests: with a saved login, or through
// the admin socket that findSocket returns. findSocket may be nil.
func WithLogins(d cli.Deps, findSocket func(ctx context.Context, address string) string) cli.Deps {
	d.Now = time.Now
	d.Logins = &login.Transport{
		Store: login.Store{Path: login.DefaultPath(d.Env)}, VerifyMaster: authority.CheckMaster, Now: time.Now, Local: findSocket,
		Base: liveness.Transport(nil),
	}
	d.HTTP = &http.Client{Transport: d.Logins}
	return d
}

// respell returns the current form of the command lines that users' kubeconfigs and systemd units have, and any other line as it is.
func respell(args []string) []string {
	switch {
	case len(args) > 1 && args[0] == "kubeconfig" && args[1] == "--credential":
		return append([]string{"context"}, args...)
	case len(args) > 0 && args[0] == "prepare-shutdown":
		return append([]string{"admin"}, args...)
	}
	return args
}

// Run runs the command that args name, prints its error, and returns the exit code. newRoot gets the flags before the command, and the
// writer that the commands must use for stderr.
func Run(args []string, stderr io.Writer, newRoot func(project cli.ProjectFlags, stderr io.Writer) *cobra.Command) int {
	r := newReporter(stderr, args)
	project, rest, err := cli.CutProjectFlags(args)
	root := newRoot(project, r.stderr)
	if err != nil {
		return r.report(root, args, failure.Invalid.Wrap(err))
	}
	args = respell(rest)
	switch err := execute(root, args); {
	case err == nil:
		return 0
	case isBrokenPipe(err):
		return exitBrokenPipe
	default:
		return r.report(root, args, err)
	}
}

// execute runs a command line. An error from before the command has begun is about its flags or arguments, so it is errs.Invalid.
func execute(root *cobra.Command, args []string) error {
	began := false
	cmd, _, _ := root.Find(args) // ExecuteContext reports its error
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(c *cobra.Command, args []string) error {
			began = true
			return run(c, args)
		}
	}
	root.SetArgs(append([]string{}, args...)) // for nil, cobra would read os.Args
	err := root.ExecuteContext(context.Background())
	if began {
		return err
	}
	return failure.Invalid.Default(err)
}

const exitBrokenPipe = 141 // 128 + SIGPIPE, as a shell would report it

// isBrokenPipe reports whether err means that the reader of our output has exited, as in `mezzo ps |
// head`. The program then exits without an error message.
func isBrokenPipe(err error) bool {
	var file *fs.PathError // an error of a network connection is not a PathError
	return errors.As(err, &file) && errors.Is(file, syscall.EPIPE)
}

// Root returns the tree of the commands that work on every system, and of further ones: top at the top level, and admin below
// `mezzo admin`.
func Root(d cli.Deps, version string, top, admin []*cobra.Command) *cobra.Command {
	return RootOf(d, version, slices.Concat(cli.Commands(d, admin...), top, []*cobra.Command{aclCommand(d), versionCommand(d, version)})...)
}

// RootOf returns a tree with only the given commands.
func RootOf(d cli.Deps, version string, commands ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:   "mezzo",
		Short: "A cluster manager for containers",
		Long: "mezzo runs containers on a cluster of machines. To try it, run `sudo mezzo local`, then `mezzo up`.\n" +
			"`mezzo COMMAND --help` explains a command, with its subcommands and examples.\n" +
			"A noun, such as volumes or team, lists when it stands alone or with ls, in singular and plural.",
		Version:       version,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetOut(d.Stdout)
	root.SetErr(d.Stderr)
	root.SetVersionTemplate("mezzo {{.Version}}\n")
	root.AddCommand(commands...)
	cli.Root(root) // must follow all AddCommand calls
	return root
}

func versionCommand(d cli.Deps, version string) *cobra.Command {
	c := &cobra.Command{Use: "version", Short: "Print the version", Example: "  mezzo version"}
	return cli.PrintCommand(d, c, map[string]string{"version": version}, func() error {
		_, err := fmt.Fprintf(d.Stdout, "mezzo %s\n", version)
		return err
	})
}
