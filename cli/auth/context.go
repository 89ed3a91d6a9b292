package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client/login"
)

const contextLong = `List the clusters that you have logged in to, and choose the one that commands use.

mezzo login adds a context and makes it the current one. A context stores a cluster's masters,
its CA certificate, your credentials and your team. The context "local" is the master on this
machine. For a single command, use --context, or set MEZZO_CONTEXT.`

const contextExample = `  mezzo context
  mezzo context use staging
  mezzo context rename h1 prod
  mezzo ps --context=prod`

const missingContext = "CONTEXT: `mezzo context` lists them"

// ContextCommand returns `mezzo context`.
func ContextCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.Group(
		&cobra.Command{Use: "context", Short: "List your clusters, and switch between them", Long: contextLong, Example: contextExample},
		contextListCommand(d),
		contextEditCommand(d, "use CONTEXT", "staging", "Make a context the current one", cmdutil.ArgCount(missingContext, 1, 1), useContext),
		contextEditCommand(d, "rename CONTEXT NAME", "h1 prod", "Rename a context",
			cmdutil.ArgCount("CONTEXT and its new NAME", 2, 2), renameContext),
		contextRemoveCommand(d),
		contextAuthorityCommand(d),
	)
}

// contextRow describes a context, without its credentials.
type contextRow struct {
	Name      string    `json:"name"`
	Current   bool      `json:"current"`
	Masters   []string  `json:"masters"`
	Principal string    `json:"principal,omitempty"`
	Team      string    `json:"team,omitempty"` // the one of `mezzo team use`
	LoggedIn  bool      `json:"logged_in"`
	Expires   time.Time `json:"expires,omitzero"`
	// Fingerprints identifies the trusted root certificates.
	Fingerprints []string `json:"fingerprints,omitempty"`
}

func contextListCommand(d cmdutil.Deps) *cobra.Command {
	var o cmdutil.Options
	cmd := &cobra.Command{Use: "ls", Short: "List the contexts", Args: cmdutil.NoArgs}
	o.AddOutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		if err := o.Check(); err != nil {
			return err
		}
		all, err := d.Logins.Store.Load()
		if err != nil {
			return err
		}
		rows := []contextRow{
			{Name: login.LocalContext, Current: all.Find(all.Current) == nil, Masters: []string{cmdutil.DefaultMaster}, Team: all.LocalTeam},
		}
		for _, l := range all.Logins {
			row := contextRow{
				Name: l.Name, Current: l.Name == all.Current, Masters: l.Masters, Principal: l.Principal,
				LoggedIn: l.Valid(d.Now()), Expires: l.Expires, Team: l.Team,
			}
			for _, root := range discovery.ParseRoots(l.Authority) {
				row.Fingerprints = append(row.Fingerprints, discovery.Fingerprint(root))
			}
			rows = append(rows, row)
		}
		defer warnOverridden(d)
		if o.JSON() {
			return (&cmdutil.Operator{Out: d.Stdout}).PrintAny(rows)
		}
		w := output.NewTable(d.Stdout, "CONTEXT", "CURRENT", "USER", "TEAM", "LOGIN", "MASTERS")
		for _, row := range rows {
			w.Row(row.Name, map[bool]string{true: "yes", false: "no"}[row.Current], row.Principal, row.Team,
				row.loginText(), strings.Join(row.Masters, ","))
		}
		return w.Flush()
	}
	return cmd
}

func (r *contextRow) loginText() string {
	switch {
	case r.Name == login.LocalContext:
		return ""
	case r.LoggedIn && r.Expires.IsZero():
		return "valid"
	case r.LoggedIn:
		return "until " + expiryText(r.Expires)
	case r.Expires.IsZero():
		return "logged out"
	}
	return "expired"
}

func expiryText(t time.Time) string { return t.Local().Format("Mon 15:04") }

// warnOverridden prints a note if the environment keeps commands from using the current context.
func warnOverridden(d cmdutil.Deps) {
	for _, name := range []string{"MEZZO_CONTEXT", "MEZZO_MASTER", "MEZZO_TEAM"} {
		if d.Env(name) != "" {
			fmt.Fprintf(d.Stderr, "mezzo: %s is set, and overrides the current context\n", name)
		}
	}
}

func contextAuthorityCommand(d cmdutil.Deps) *cobra.Command {
	return &cobra.Command{
		Use: "ca [CONTEXT]", Short: "Print a cluster's CA certificate, for curl and other programs",
		Example: "  mezzo context ca > authority.crt", Args: cmdutil.ArgCount(missingContext, 0, 1),
		ValidArgsFunction: cmdutil.CompleteContexts(d),
		RunE: func(cmd *cobra.Command, args []string) error {
			var flags cmdutil.ClusterFlags
			if len(args) > 0 {
				flags.Context = args[0]
			}
			target, _, err := flags.WithEnv(d.Env).Target()
			if err != nil {
				return err
			}
			all, err := d.Logins.Store.Load()
			if err != nil {
				return err
			}
			l, err := all.Resolve(target)
			if err != nil {
				return err
			}
			if l == nil {
				l = localLogin(cmd.Context(), d, flags)
			}
			if l.Authority == "" {
				return failure.Unauthenticated.Errorf("this context has no CA certificate: run `mezzo login`, " +
					"or copy identity/authority.crt from a master's work_dir")
			}
			_, err = fmt.Fprint(d.Stdout, l.Authority)
			return err
		},
	}
}

// localLogin returns the login that a master on this machine gives to a user that it trusts, such as root. The result is empty
// for other users, and if no master answers.
func localLogin(ctx context.Context, d cmdutil.Deps, flags cmdutil.ClusterFlags) *login.Login {
	op, err := cmdutil.NewOperator(flags, d)
	if err == nil {
		_, err = op.Get(ctx, master.Call_GET_VERSION)
	}
	if err != nil {
		return &login.Login{}
	}
	return new(d.Logins.InUse())
}

// contextEditCommand returns a subcommand that changes the stored contexts with edit, and prints the line that edit returns.
func contextEditCommand(
	d cmdutil.Deps, use, exampleArgs, short string, args cobra.PositionalArgs, edit func(all *login.Contexts, args []string) (string, error),
) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args, ValidArgsFunction: cmdutil.CompleteContexts(d),
		Example: "  mezzo context " + strings.Fields(use)[0] + " " + exampleArgs,
		RunE: func(_ *cobra.Command, args []string) error {
			var done string
			err := d.Logins.Store.Update(func(all *login.Contexts) (err error) {
				done, err = edit(all, args)
				return err
			})
			if err == nil {
				_, err = fmt.Fprintln(d.Stdout, done)
				warnOverridden(d)
			}
			return err
		},
	}
	addOutputFlag(cmd, &d)
	return cmd
}

func useContext(all *login.Contexts, args []string) (string, error) {
	l, err := all.Resolve(login.Target{Context: cmp.Or(args[0], login.LocalContext)})
	all.Current = ""
	if l != nil {
		all.Current = l.Name
	}
	return currentText(all), err
}

func currentText(all *login.Contexts) string {
	return "the current context is " + cmp.Or(all.Current, login.LocalContext)
}

func renameContext(all *login.Contexts, args []string) (string, error) {
	l, err := storedContext(all, args[0])
	if err != nil {
		return "", err
	}
	name := args[1]
	if err := login.CheckName(name); err != nil {
		return "", err
	}
	if all.Find(name) != nil {
		return "", fmt.Errorf("the context %s exists: choose another name, or remove it with `mezzo context rm`: %w", name, errs.Exists)
	}
	if all.Current == l.Name {
		all.Current = name
	}
	l.Name = name
	return fmt.Sprintf("renamed %s to %s", args[0], name), nil
}

// contextRemoveCommand returns `mezzo context rm`. It removes a context even if its token can't be ended: the cluster may be gone.
func contextRemoveCommand(d cmdutil.Deps) *cobra.Command {
	cmd := contextEditCommand(d, "rm CONTEXT...", "staging", "Forget clusters, and your credentials for them",
		cmdutil.ArgCount(missingContext, 1, math.MaxInt), removeContexts)
	remove := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		all, err := d.Logins.Store.Load()
		if err != nil {
			return err
		}
		var logins []login.Login
		for _, name := range names {
			l, err := storedContext(all, name)
			if err != nil {
				return err
			}
			logins = append(logins, *l)
			all.Remove(name) // only in memory, so that a repeated name fails here too
		}
		var failures []error
		for _, l := range logins {
			failures = append(failures, endLogin(cmd.Context(), d, &l))
		}
		return cmp.Or(remove(cmd, names), errors.Join(failures...))
	}
	return cmd
}

func removeContexts(all *login.Contexts, names []string) (string, error) {
	for _, name := range names {
		if _, err := storedContext(all, name); err != nil {
			return "", err
		}
		all.Remove(name)
	}
	return fmt.Sprintf("removed %s; %s", strings.Join(names, ", "), currentText(all)), nil
}

// storedContext returns the context with a name, for a command that changes it.
func storedContext(all *login.Contexts, name string) (*login.Login, error) {
	if name == login.LocalContext {
		return nil, fmt.Errorf("the context %s is built in, and can't be changed: %w", name, errs.Invalid)
	}
	return all.Get(name)
}
