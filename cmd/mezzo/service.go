package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/cli"
	"mezzo/doctor/debugapi"
	"mezzo/internal/flags"
	"mezzo/internal/loglevel"
	"mezzo/internal/sdnotify"
)

// service implements what the master, agent and local daemons share: flag parsing, logging, signal
// handling and exit codes. newMaster, newAgent and newLocal each create one, add their own flags and
// set the run field.
type service struct {
	p     process // the environment, output streams and signals
	name  string  // how the daemon was invoked, such as "mezzo master"
	about string  // first paragraph of --help
	flags *flags.Set
	// brief is what --help prints, if that is not the list of all flags. --help-all always prints that list.
	brief string
	// run is the daemon itself; it returns when ctx ends.
	run func(ctx context.Context, log *slog.Logger) error
	// check returns what is wrong with the parsed flags, and changes nothing. It is nil for `mezzo local`.
	check func() error
	// another is the function that has created this service. Its result has the same flags, with their defaults.
	another func(p process, name string) *service

	level, format string            // --logging_level and --log_format
	logLevel      *loglevel.Level   // the current log level; the API can change it
	file          logFile           // --log_dir and --external_log_file
	systemd       sdnotify.Notifier // reports readiness and liveness, if systemd started the daemon
	tail          debugapi.Tail     // the end of the log, for `mezzo doctor --bundle`
}

func newService(p process, name, about string) *service {
	s := &service{p: p, name: name, about: about, flags: flags.New(), level: "info", format: "text"}
	s.flags.Var("logging_level",
		"Lowest level to log: debug, info, warning or error.", s.setLevel, func() string { return s.level })
	s.flags.Var("log_format",
		"Format of the log on stderr: text or json.", s.setFormat, func() string { return s.format })
	s.flags.Path(&s.file.dir, "log_dir",
		"Directory for a copy of the log: at most 5 files of 100 MB. GET /files/read returns it.")
	s.flags.Path(&s.file.external, "external_log_file",
		"File in which another program keeps the log. GET /files/read returns it.")
	return s
}

var levels = map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warning": slog.LevelWarn, "error": slog.LevelError}

func (s *service) setLevel(v string) error {
	v = strings.ToLower(v)
	if _, ok := levels[v]; !ok {
		return fmt.Errorf("want debug, info, warning or error: %w", errs.Invalid)
	}
	s.level = v
	return nil
}

func (s *service) setFormat(v string) error {
	if v != "text" && v != "json" {
		return fmt.Errorf("want text or json: %w", errs.Invalid)
	}
	s.format = v
	return nil
}

func (s *service) usage() string {
	return fmt.Sprintf("%s\n\nUsage: %s [--name=value]...\n\n"+
		"You can also set each flag in the environment, as MESOS_<NAME> or MEZZO_<NAME>.\n"+
		"A value file:///path stands for the content of that file.\n\n"+
		"  --help\n      Print this and exit.\n"+
		"  --version\n      Print the version and exit.\n%s",
		s.about, s.name, s.flags.Usage())
}

// main runs the daemon with a command line and returns the exit code.
func (s *service) main(args []string) int {
	for _, a := range args {
		switch a {
		case "--help", "-help", "-h":
			fmt.Fprint(s.p.stdout, cmp.Or(s.brief, s.usage()))
			return 0
		case "--help-all", "--help_all":
			fmt.Fprint(s.p.stdout, s.usage())
			return 0
		case "--version":
			fmt.Fprintf(s.p.stdout, "mezzo %s\n", versionText())
			return 0
		}
	}
	ignored, err := s.flags.Parse(args, s.p.environ)
	if err != nil {
		fmt.Fprintf(s.p.stderr, "%s: %s\nsee `%s --help`\n", s.name, errorText(err), s.name)
		return 1
	}
	log, err := s.newLogger()
	if err != nil {
		fmt.Fprintf(s.p.stderr, "%s: %s\n", s.name, errorText(err))
		return 1
	}
	ignored = withoutKnownVariables(ignored)
	if len(ignored) > 0 {
		log.Warn("ignored environment variables: no flag has these names", "variables", ignored)
	}
	log.Info("starting", "program", s.name, "version", versionText(), changedFlags(s.flags))
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go s.handleSignals(ctx, cancel, log)
	s.systemd = sdnotify.New(func(name string) string { return lookupEnv(s.p.environ, name) })
	err = s.run(ctx, log)
	if errors.Is(err, syscall.EADDRINUSE) {
		err = fmt.Errorf("%w: stop the program that uses this port, or choose another --port", err)
	}
	if err != nil {
		if s.format == "json" {
			log.Error("failed", "err", errorText(err))
		} else {
			fmt.Fprintf(s.p.stderr, "%s: %s\n", s.name, errorText(err))
		}
		return 1
	}
	log.Info("stopped")
	return 0
}

// changedFlags returns the flags that differ from their defaults, for the log: flags.port=5051.
func changedFlags(f *flags.Set) slog.Attr {
	var all []slog.Attr
	values := f.Changed()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		all = append(all, slog.String(name, values[name]))
	}
	return slog.GroupAttrs("flags", all...)
}

// handleSignals cancels ctx on the first signal for a graceful shutdown, and exits the process on
// the second.
func (s *service) handleSignals(ctx context.Context, cancel context.CancelFunc, log *slog.Logger) {
	select {
	case sig := <-s.p.interrupts:
		log.Info("stopping; send the signal again to exit at once", "signal", sig.String())
		cancel()
	case <-ctx.Done():
		return
	}
	<-s.p.interrupts
	os.Exit(1)
}

// newLogger creates the logger that the flags describe, and initializes s.logLevel.
func (s *service) newLogger() (*slog.Logger, error) {
	s.logLevel = loglevel.New(levels[s.level])
	o := &slog.HandlerOptions{Level: s.logLevel}
	out, err := s.file.open(s.name, s.p.stderr)
	if err != nil {
		return nil, err
	}
	out = io.MultiWriter(&s.tail, out)
	if s.format == "json" {
		return slog.New(slog.NewJSONHandler(out, o)), nil
	}
	return slog.New(slog.NewTextHandler(out, o)), nil
}

// logFile returns the path of the log file that the API serves, or "" if there is none.
func (s *service) logFile() string { return s.file.path(s.name) }

// command returns the daemon as a command of `mezzo`. The daemon parses its flags itself,
// because Mesos's flags have a different syntax than cobra's.
func (s *service) command(use, short string) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, DisableFlagParsing: true}
	c.ValidArgsFunction = func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
		var all []cobra.Completion
		for _, name := range s.flags.Names() {
			all = append(all, "--"+name+"=")
		}
		return all, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	}
	c.SetHelpFunc(func(*cobra.Command, []string) { fmt.Fprint(s.p.stdout, cmp.Or(s.brief, s.usage())) })
	c.RunE = func(_ *cobra.Command, args []string) error {
		if meant := cli.Redirect(c, args); meant != nil {
			c.Root().SetArgs(meant)
			return c.Root().Execute()
		}
		if code := s.main(args); code != 0 {
			return &cli.ExitError{Code: code}
		}
		return nil
	}
	return c
}

// withoutKnownVariables filters the names of environment variables that match no flag. It drops
// those that deserve no warning, because they are meant for mezzo's CLI or for Mesos libraries and
// tasks.
func withoutKnownVariables(names []string) []string {
	var out []string
	for _, n := range names {
		switch n {
		case "MEZZO_MASTER", "MEZZO_CONTEXT", "MEZZO_TEAM", "MEZZO_NETWORK",
			"MESOS_NATIVE_JAVA_LIBRARY", "MESOS_NATIVE_LIBRARY", "MEZZO_LIBMESOS":
		default:
			out = append(out, n)
		}
	}
	return out
}

// errorText formats err for the user, without the error classes of package errs. If err is the
// result of errors.Join, each joined error gets its own line.
func errorText(err error) string { return strings.Join(errorLines(err), "\n  ") }
