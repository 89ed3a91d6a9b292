package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/client/election"
	"mezzo/client/login"
)

// DefaultMaster is the master's address if the user has named no cluster and has not logged in to one.
const DefaultMaster = login.DefaultMaster

// ClusterFlags are the flags with which the user names the cluster and the team of one command.
type ClusterFlags struct{ Master, Context, Team string }

// Add adds the flags to cmd.
func (f *ClusterFlags) Add(cmd *cobra.Command, d Deps) {
	cmd.Flags().StringVar(&f.Master, "master", "",
		"`address` of a master: host:port, several separated by commas, https://… or zk://host:port/path\n"+
			"(env MEZZO_MASTER; default: those of the current context, or "+DefaultMaster+")")
	cmd.Flags().StringVar(&f.Context, "context", "", "`name` of the cluster, as mezzo context lists it (env MEZZO_CONTEXT)")
	cmd.Flags().StringVar(&f.Team, "team", "", "`name` of the team (env MEZZO_TEAM; default: the one of mezzo team use, or your only one)")
	CompleteFlag(cmd, d, "team", TeamNames)
	_ = cmd.RegisterFlagCompletionFunc("master", cobra.NoFileCompletions)
	_ = cmd.RegisterFlagCompletionFunc("context", CompleteContexts(d))
}

// WithEnv returns the flags, or the environment variables if neither flag is set. A flag thus never
// gets combined with a variable that names another cluster.
func (f ClusterFlags) WithEnv(env func(string) string) ClusterFlags {
	if f.Master == "" && f.Context == "" {
		f.Master, f.Context = env("MEZZO_MASTER"), env("MEZZO_CONTEXT")
	}
	f.Team = cmp.Or(f.Team, env("MEZZO_TEAM"))
	return f
}

// Target parses the flags. If they name ZooKeeper, it also returns the detector for that.
func (f ClusterFlags) Target() (t login.Target, zooKeeper election.Detector, err error) {
	t.Context = f.Context
	if f.Master == "" {
		return t, nil, nil
	}
	masters := f.Master
	if strings.Contains(masters, "http://") || strings.Contains(masters, "https://") {
		t.TLS = strings.Contains(masters, "https://")
		masters = WithoutSchemes(masters)
	}
	detector, err := election.Parse(masters)
	if err != nil {
		return t, nil, failure.Invalid.Errorf("--master: %w", err)
	}
	if t.Masters = election.Listed(detector); t.Masters != nil {
		return t, nil, nil
	}
	t.Elsewhere = true
	return t, detector, nil
}

// WithoutSchemes replaces each http:// or https:// URL in a comma-separated list by its "host:port".
func WithoutSchemes(list string) string {
	parts := strings.Split(list, ",")
	for i, part := range parts {
		u, err := url.Parse(strings.TrimSpace(part))
		if err != nil || u.Host == "" {
			continue
		}
		defaultPort, known := map[string]string{"http": "80", "https": "443"}[u.Scheme]
		switch {
		case known && u.Port() == "":
			parts[i] = net.JoinHostPort(u.Hostname(), defaultPort)
		case known:
			parts[i] = u.Host
		}
	}
	return strings.Join(parts, ",")
}

// KnownMasters is an election.Detector for a list of masters that may change while a command runs.
type KnownMasters func() []string

// Detect returns the master after previous, wrapping around.
func (m KnownMasters) Detect(ctx context.Context, previous string) (string, error) {
	all := m()
	return all[(slices.Index(all, previous)+1)%len(all)], ctx.Err()
}

// Watch waits until ctx ends, because a list does not identify the leader.
func (KnownMasters) Watch(ctx context.Context, _ string) (string, error) {
	<-ctx.Done()
	return "", context.Cause(ctx)
}

// connect selects the cluster that f names in d.Logins, and returns the detector for its masters.
func (f ClusterFlags) connect(d Deps) (masters election.Detector, zooKeeper bool, err error) {
	t, detector, err := f.Target()
	if err == nil {
		err = d.Logins.Select(t)
	}
	if detector != nil {
		return detector, true, err
	}
	return KnownMasters(d.Logins.Masters), false, err
}

// AdviseLogin returns an error that names the command to log in with, if a master has refused a call for lack of a login.
// It returns any other err unchanged.
func (o *Operator) AdviseLogin(err error) error {
	status, message := 0, ""
	if e := (*client.Error)(nil); errors.As(err, &e) {
		status, message = e.Status, e.Message
	} else if e := (*login.RequiredError)(nil); errors.As(err, &e) {
		return e
	}
	// Without a login, a command doesn't know the cluster's authority, and therefore uses plain HTTP.
	if status == http.StatusUnauthorized || client.ReasonOf(err) == reasons.TLSRequired {
		return o.Logins.Required(output.OneLine(message))
	}
	return err
}

// AllLoopback reports whether all masters are on this machine.
func AllLoopback(masters []string) bool {
	for _, m := range masters {
		host, _, err := net.SplitHostPort(m)
		if err != nil || host != "localhost" && !net.ParseIP(host).IsLoopback() {
			return false
		}
	}
	return true
}

// CompleteContexts returns a completion function for the names of contexts.
func CompleteContexts(d Deps) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
		names := []cobra.Completion{login.LocalContext}
		if all, err := d.Logins.Store.Load(); err == nil {
			for _, l := range all.Logins {
				names = append(names, l.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
