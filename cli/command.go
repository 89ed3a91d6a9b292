package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/client/login"
	"mezzo/internal/spell"
)

// Deps holds the process-level dependencies of the commands. cmd/mezzo supplies the real ones, and
// tests supply fakes.
type Deps struct {
	Stdout, Stderr io.Writer           // results go to Stdout, progress and errors to Stderr
	Stdin          io.Reader           // input for tasks and for prompts
	Terminal       Terminal            // Stdout; nil if it is not a terminal
	Keyboard       Keyboard            // Stdin; nil unless Stdin and Stdout are a terminal
	Env            func(string) string // returns the value of an environment variable
	Environ        []string            // all environment variables, as NAME=value
	Now            func() time.Time    // returns the current time
	HTTP           *http.Client        // client for all requests; it has no overall timeout
	Logins         *login.Transport    // the user's logins, and the transport of HTTP
	Membership     func() Membership   // reads what this machine is in a cluster; may be nil
	Interrupts     <-chan os.Signal    // SIGINT and SIGTERM
	Project        ProjectFlags        // the flags before the command
	LeaderTimeout  time.Duration       // how long to wait for masters to elect a leader; 0 means the default
}

// Terminal is a screen for a command that refreshes its output.
type Terminal interface {
	Size() (columns, rows int)
	// Watch sends each key that is pressed, and 0 when the size has changed, until
	// stop is called.
	Watch() (keys <-chan byte, stop func())
}

// Keyboard is an interactive terminal. Commands use it to forward keystrokes to a container and to
// read secrets without echo.
type Keyboard interface {
	Size() (columns, rows int)
	// Raw puts the terminal into raw mode, where even Ctrl-C is ordinary input, until restore is
	// called.
	Raw() (restore func(), err error)
	// Resized sends a value after each change of the size, until stop is called.
	Resized() (changes <-chan struct{}, stop func())
}

// ExitError makes the program exit with Code. If Err is nil, it prints no message.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// TaskCommands returns the commands about tasks.
func TaskCommands(d Deps) []*cobra.Command {
	return []*cobra.Command{
		runCommand(d), queueCommand(d), kubeconfigCommand(d), mpirunCommand(d), psCommand(d), topCommand(d), describeCommand(d),
		logsCommand(d), attachCommand(d), execCommand(d), cpCommand(d), portForwardCommand(d), killCommand(d),
	}
}

// ClusterCommands returns the commands about agents, machines, frameworks and roles.
func ClusterCommands(d Deps) []*cobra.Command {
	return []*cobra.Command{
		agentsCommand(d), frameworksCommand(d), explainCommand(d), rolesCommand(d), quotaCommand(d), weightsCommand(d),
		limitsCommand(d), repositoryCommand(d), recoverCommand(d),
		maintenanceCommand(d), drainCommand(d), volumesCommand(d), secretCommand(d), networkCommand(d), authorityCommand(d),
		imageCommand(d), teamCommand(d), userCommand(d), whoamiCommand(d), uiCommand(d), profileCommand(d),
	}
}

// options are the flags that all commands have.
type options struct {
	hasWide bool // the command has the output format wide
	clusterFlags
	output string
}

func (o *options) addFlags(cmd *cobra.Command, d Deps) {
	o.clusterFlags.add(cmd, d)
	o.addOutputFlag(cmd)
}

// wideAnnotation is the key of an annotation of the commands that also have the output format wide.
const wideAnnotation = "wide"

func (o *options) addOutputFlag(cmd *cobra.Command) {
	_, o.hasWide = cmd.Annotations[wideAnnotation]
	cmd.Flags().StringVarP(&o.output, "output", "o", "table", "output `format`: "+strings.Join(o.formats(), " or "))
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(o.formats(), cobra.ShellCompDirectiveNoFileComp))
}

// formats returns the values of --output.
func (o *options) formats() []string {
	if o.hasWide {
		return []string{"table", "json", "wide"}
	}
	return []string{"table", "json"}
}

// addForceFlag adds --force to a command that removes a secret or an image.
func addForceFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("force", false, "remove it although a service needs it to start new tasks")
}

// Messages for missing arguments. argCount prefixes them with "missing ", which gives "missing TASK: …".
const (
	missingTask      = "TASK: `mezzo ps` lists them"
	missingAgent     = "AGENT: `mezzo agents` lists them"
	missingFramework = "FRAMEWORK: `mezzo frameworks` lists them"
	missingRole      = "ROLE: `mezzo roles` lists them"
	missingMachine   = "MACHINE: `mezzo maintenance status` lists them"
	missingWeight    = "ROLE=WEIGHT: `mezzo weights ls` lists them"
)

// argCount returns a validator that accepts between minArgs and maxArgs arguments. If there are too
// few, its error begins with "missing " followed by the hint.
func argCount(hint string, minArgs, maxArgs int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return fmt.Errorf("missing %s; usage: %s", hint, c.UseLine())
		case len(args) > maxArgs:
			return cmp.Or(habitError(c, args[0]), fmt.Errorf("unexpected argument %q; usage: %s", args[maxArgs], c.UseLine()))
		}
		return nil
	}
}

// noArgs is a validator that rejects any argument. If c has subcommands, it reports the argument as
// a mistyped subcommand.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if !c.HasSubCommands() {
		return argCount("", 0, 0)(c, args)
	}
	if err := habitError(c, args[0]); err != nil {
		return err
	}
	var verbs []string
	for _, v := range c.Commands() {
		verbs = append(verbs, v.Name())
	}
	if guess := spell.Closest(args[0], verbs); guess != "" {
		return fmt.Errorf("no command `%s %s`; did you mean `%s %s`?", c.CommandPath(), args[0], c.CommandPath(), guess)
	}
	return fmt.Errorf("no command `%s %s`; available commands are %s: see `%s --help`",
		c.CommandPath(), args[0], strings.Join(verbs, ", "), c.CommandPath())
}

// commandGroup adds subcommands to c, and makes c print its help when it is run on its own.
func commandGroup(c *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	c.Args = noArgs
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	c.FParseErrWhitelist.UnknownFlags = true // so that a mistyped subcommand is reported, rather than its flags
	c.AddCommand(subcommands...)
	return c
}

func (o *options) json() bool { return o.output == "json" }

func (o *options) check() error {
	if !slices.Contains(o.formats(), o.output) {
		return fmt.Errorf("--output %q: want %s", o.output, strings.Join(o.formats(), " or "))
	}
	return nil
}

// operatorCommand adds the common flags to cmd and makes it call run with a client for the masters
// that they name. An interrupt cancels run's context, and the command then exits with codeInterrupted
// regardless of what run returns.
func operatorCommand(
	d Deps, cmd *cobra.Command, run func(ctx context.Context, op *operator, o *options, args []string) error,
) *cobra.Command {
	var o options
	o.addFlags(cmd, d)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.check(); err != nil {
			return err
		}
		op, err := newOperator(o.clusterFlags, d)
		if err != nil {
			return err
		}
		return interruptibly(cmd.Context(), d, func(ctx context.Context) error { return withoutGuess(cmd, run(ctx, op, &o, args)) })
	}
	return cmd
}

// PrintCommand makes cmd a command without arguments that needs no cluster. It calls printText, or with -o json prints value.
func PrintCommand(d Deps, cmd *cobra.Command, value any, printText func() error) *cobra.Command {
	var o options
	o.addOutputFlag(cmd)
	cmd.Args = noArgs
	cmd.RunE = func(*cobra.Command, []string) error {
		if err := o.check(); err != nil {
			return err
		}
		if !o.json() {
			return printText()
		}
		e := json.NewEncoder(d.Stdout)
		e.SetIndent("", "  ")
		return e.Encode(value)
	}
	return cmd
}

// interruptibly calls run with a context that an interrupt cancels. After an interrupt it returns an ExitError with
// codeInterrupted, and otherwise the error of run.
func interruptibly(ctx context.Context, d Deps, run func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	interrupted := make(chan bool)
	go func() {
		select {
		case <-d.Interrupts:
			cancel(errInterrupted)
			interrupted <- true
		case <-ctx.Done():
			interrupted <- false
		}
	}()
	err := run(ctx)
	cancel(nil)
	if <-interrupted {
		return &ExitError{Code: codeInterrupted}
	}
	return err
}

const codeInterrupted = 130 // 128 + SIGINT, as a shell reports it

var errInterrupted = errors.New("interrupted")
