package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/agent"
	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/cli"
	"mezzo/cli/project"
	"mezzo/cli/setup"
	"mezzo/client/election"
	"mezzo/internal/flags"
	"mezzo/master/ensemble"
)

// newDaemon returns a master or an agent with its flags registered.
func newDaemon(p process, k authority.Kind) *service {
	if k == authority.Master {
		return newMaster(p, "mezzo master")
	}
	return newAgent(p, "mezzo agent")
}

// loadDaemon returns the flags of a master or an agent as its systemd unit would start it, and what is wrong with them.
// It reads the daemon's file in /etc/mezzo, if that exists and args has no --config. It ignores the environment, which
// is the caller's and not the unit's. The result is never nil.
func loadDaemon(p process, k authority.Kind, args ...string) (*flags.Set, error) {
	s := newDaemon(p, k)
	hasConfig := false
	for _, a := range args {
		hasConfig = hasConfig || a == "--config" || strings.HasPrefix(a, "--config=")
	}
	if !hasConfig && isConfigured(k) {
		args = append([]string{"--config=" + setup.ConfigFile(k)}, args...)
	}
	if _, err := s.flags.Parse(args, nil); err != nil {
		return s.flags, err
	}
	return s.flags, s.check()
}

// isConfigured reports whether /etc/mezzo has a file or a drop-in for a master or an agent.
func isConfigured(k authority.Kind) bool {
	dropIns, _ := filepath.Glob(filepath.Join(flags.DropInDir(setup.ConfigFile(k)), "*.conf")) // the pattern is valid
	_, err := os.Stat(setup.ConfigFile(k))
	return len(dropIns) > 0 || !errors.Is(err, os.ErrNotExist)
}

// membership returns what the files in /etc/mezzo make of this machine. The package installs master.conf on every machine,
// so only the drop-in of `mezzo init` or `mezzo join` shows that it has a master.
func membership(p process) (m cli.Membership) {
	if _, err := os.Stat(setup.DropIn(authority.Master)); err == nil {
		m.MasterUnit = setup.Unit(authority.Master)
	}
	set, _ := loadDaemon(p, authority.Agent) // a wrong line does not hide the masters
	if m.Masters = set.Values()["master"]; strings.HasPrefix(m.Masters, "zk://") || m.Masters == "***" {
		m.Masters = "HOST" // the address may have a password
	}
	return m
}

// check returns what would keep the master from starting, as far as its flags and the files that they name show it.
func (d *masterDaemon) check() error {
	problems := []error{d.cfg.Validate(), d.replica.validate(&d.cfg), checkAccessFiles(d.cfg.Guard, &d.secure)}
	problems = append(problems, d.services.certificates.cfg.Validate())
	if d.replica.access != "" {
		_, err := ensemble.ReadAccess(d.replica.access)
		problems = append(problems, err)
	}
	if d.replica.masters != "" {
		_, _, err := parseMasters(d.replica.masters, &d.cfg)
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

// checkAgent is the same for an agent. masters may be empty, because `mezzo join` adds it later.
func checkAgent(c agent.Config, masters string, secure *secureConfig) (err error) {
	if c.WorkDir, err = filepath.Abs(c.WorkDir); err != nil {
		return err
	}
	if masters != "" {
		_, err = election.Parse(masters)
	}
	return errors.Join(err, validateAgent(c), checkAccessFiles(c.Guard, secure))
}

// validateAgent is Validate for a Config as the flags have set it.
func validateAgent(c agent.Config) error {
	if c.LibmesosPath == libraryAuto {
		c.LibmesosPath = "" // not a path; findLibrary resolves it later
	}
	return c.Validate()
}

// checkAccessFiles reads the join token, logins, rules and certificates that the flags name.
func checkAccessFiles(c guard.Config, secure *secureConfig) error {
	log := slog.New(slog.DiscardHandler)
	c.Login = guard.Logins{} // a closed cluster has logins without a file
	_, err := guard.New(c, guard.Deps{Log: log, Audit: log})
	problems := []error{err, secure.readSite(log)}
	if secure.joinToken != "" {
		if _, err := authority.ParseToken(secure.joinToken); err != nil {
			problems = append(problems, fmt.Errorf("join: %w", err))
		}
	}
	return errors.Join(problems...)
}

// configCommand returns `mezzo config`.
func configCommand(p process, d cli.Deps) *cobra.Command {
	c := &cobra.Command{
		Use: "config [SERVICE]...", Short: "Print the resolved Compose file; check or show this machine's configuration",
		Long: "Alone, print the Compose file with its overrides, variables, env_file, extends and include filled in.\n" +
			"The output has your passwords. This needs no cluster.\n\n" +
			"The subcommands are about this machine's daemons.\nThe master and the agent read " +
			setup.ConfigDir + "/master.conf and agent.conf, and then the files *.conf in\n" +
			"master.conf.d and agent.conf.d. docs/operation/configuration.md describes them.",
		Example: "  mezzo config\n  mezzo config --services\n  sudo mezzo config check\n  sudo mezzo config show agent",
	}
	project.PrintsComposeFile(d, c)
	c.AddCommand(configCheckCommand(p), configShowCommand(p))
	return c
}

// configOptions are the arguments that the subcommands of `mezzo config` share.
type configOptions struct{ file, output string }

func (o *configOptions) add(c *cobra.Command) {
	c.ValidArgs = []string{"master", "agent"}
	c.Flags().StringVar(&o.file, "config", "", "the `file` to read with its drop-ins, instead of the one in "+setup.ConfigDir)
	c.Flags().StringVarP(&o.output, "output", "o", "table", "output `format`: table or json")
}

func (o *configOptions) load(p process, k authority.Kind) (*flags.Set, error) {
	if o.file == "" {
		return loadDaemon(p, k)
	}
	return loadDaemon(p, k, "--config="+o.file)
}

// checkOutput returns an error unless format is a value of -o.
func checkOutput(format string) error {
	if format != "table" && format != "json" {
		return fmt.Errorf("-o %s: want table or json: %w", format, errs.Invalid)
	}
	return nil
}

// configVerdict is what `mezzo config check` found for one daemon.
type configVerdict struct {
	Daemon   authority.Kind `json:"daemon"`
	Files    []string       `json:"files"`
	Problems []string       `json:"problems"`
}

func configCheckCommand(p process) *cobra.Command {
	var o configOptions
	c := &cobra.Command{
		Use: "check [master|agent]", Short: "Check the configuration, without starting anything",
		Long: "Read the configuration as the daemon would, with the accounts, rules and certificates that it names, and print\n" +
			"each problem. The exit code is 1 if there is one. Run it before you restart a daemon.",
		Example: "  sudo mezzo config check\n  mezzo config check agent --config=new.conf",
		Args:    cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs),
	}
	o.add(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		if err := checkOutput(o.output); err != nil {
			return err
		}
		if o.file != "" && len(args) == 0 {
			return fmt.Errorf("name the daemon that reads this file: mezzo config check master|agent --config=%s: %w", o.file, errs.Invalid)
		}
		var verdicts []configVerdict
		for _, k := range []authority.Kind{authority.Master, authority.Agent} {
			if len(args) > 0 && args[0] != string(k) || o.file == "" && !isConfigured(k) {
				continue
			}
			set, err := o.load(p, k)
			verdicts = append(verdicts, configVerdict{
				Daemon: k, Files: append([]string{}, set.Files()...), Problems: errorLines(err),
			})
		}
		if len(verdicts) == 0 {
			return fmt.Errorf("%s has no such configuration: name a file with --config: %w", setup.ConfigDir, errs.NotFound)
		}
		return printVerdicts(p, verdicts, o.output)
	}
	return c
}

// errorLines returns the text of each error that errors.Join has combined in err, at any depth.
func errorLines(err error) []string {
	lines := []string{}
	joined, ok := err.(interface{ Unwrap() []error })
	switch {
	case err == nil:
	case ok && err.Error() == errors.Join(joined.Unwrap()...).Error(): // and not fmt.Errorf with several %w
		for _, e := range joined.Unwrap() {
			lines = append(lines, errorLines(e)...)
		}
	default:
		lines = append(lines, errs.Text(err))
	}
	return lines
}

// printVerdicts returns an error with the exit code 1 if a verdict has a problem.
func printVerdicts(p process, verdicts []configVerdict, format string) (err error) {
	var text strings.Builder
	for _, v := range verdicts {
		for _, problem := range v.Problems {
			fmt.Fprintf(&text, "%s: %s\n", v.Daemon, problem)
			err = &cli.ExitError{Code: 1}
		}
		if len(v.Problems) == 0 {
			fmt.Fprintf(&text, "%s: ok (%s)\n", v.Daemon, strings.Join(v.Files, ", "))
		}
	}
	if format == "json" {
		return cmp.Or(printJSON(p.stdout, verdicts), err)
	}
	fmt.Fprint(p.stdout, text.String())
	return err
}

// configValue is one row of `mezzo config show`.
type configValue struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Source string `json:"source"` // file and line, or "default"
}

func configShowCommand(p process) *cobra.Command {
	var o configOptions
	var all bool
	c := &cobra.Command{
		Use: "show master|agent", Short: "Show each flag that the configuration sets, and the file that sets it",
		Long:    "Show the values with which the daemon would start now. Secrets are hidden.",
		Example: "  mezzo config show agent\n  mezzo config show master --all",
		Args:    cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
	}
	o.add(c)
	c.Flags().BoolVarP(&all, "all", "a", false, "also show the flags that have their defaults")
	c.RunE = func(_ *cobra.Command, args []string) error {
		if err := checkOutput(o.output); err != nil {
			return err
		}
		set, err := o.load(p, authority.Kind(args[0]))
		if err != nil {
			return failure.Invalid.Errorf("%s", errorText(err))
		}
		rows := []configValue{}
		values := set.Values()
		for _, name := range set.Names() {
			if name != "config" && (all || set.Given(name)) {
				rows = append(rows, configValue{name, values[name], cmp.Or(set.Source(name), "default")})
			}
		}
		if o.output == "json" {
			return printJSON(p.stdout, rows)
		}
		w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "NAME\tVALUE\tSOURCE")
		for _, r := range rows {
			fmt.Fprintf(w, "%s\t%s\t%s\n", r.Name, cmp.Or(strings.Join(strings.Fields(r.Value), " "), "-"), r.Source)
		}
		return w.Flush()
	}
	return c
}
