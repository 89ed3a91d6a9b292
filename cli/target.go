package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/reasons"
	"mezzo/client"
	"mezzo/client/election"
	"mezzo/client/login"
)

// DefaultMaster is the master's address if the user has named no cluster and has not logged in to one.
const DefaultMaster = login.DefaultMaster

// clusterFlags are the flags with which the user names the cluster and the team of one command.
type clusterFlags struct{ master, context, team string }

func (f *clusterFlags) add(cmd *cobra.Command, d Deps) {
	cmd.Flags().StringVar(&f.master, "master", "",
		"`address` of a master: host:port, several separated by commas, https://… or zk://host:port/path\n"+
			"(env MEZZO_MASTER; default: those of the current context, or "+DefaultMaster+")")
	cmd.Flags().StringVar(&f.context, "context", "", "`name` of the cluster, as mezzo context lists it (env MEZZO_CONTEXT)")
	cmd.Flags().StringVar(&f.team, "team", "", "`name` of the team (env MEZZO_TEAM; default: the one of mezzo team use, or your only one)")
	completeFlag(cmd, d, "team", teamNames)
	_ = cmd.RegisterFlagCompletionFunc("master", cobra.NoFileCompletions)
	_ = cmd.RegisterFlagCompletionFunc("context", completeContexts(d))
}

// withEnv returns the flags, or the environment variables if neither flag is set. A flag thus never
// gets combined with a variable that names another cluster.
func (f clusterFlags) withEnv(env func(string) string) clusterFlags {
	if f.master == "" && f.context == "" {
		f.master, f.context = env("MEZZO_MASTER"), env("MEZZO_CONTEXT")
	}
	f.team = cmp.Or(f.team, env("MEZZO_TEAM"))
	return f
}

// target parses the flags. If they name ZooKeeper, it also returns the detector for that.
func (f clusterFlags) target() (t login.Target, zooKeeper election.Detector, err error) {
	t.Context = f.context
	if f.master == "" {
		return t, nil, nil
	}
	masters := f.master
	if strings.Contains(masters, "http://") || strings.Contains(masters, "https://") {
		t.TLS = strings.Contains(masters, "https://")
		masters = withoutSchemes(masters)
	}
	detector, err := election.Parse(masters)
	if err != nil {
		return t, nil, fmt.Errorf("--master: %w", err)
	}
	if t.Masters = election.Listed(detector); t.Masters != nil {
		return t, nil, nil
	}
	t.Elsewhere = true
	return t, detector, nil
}

// withoutSchemes replaces each http:// or https:// URL in a comma-separated list by its "host:port".
func withoutSchemes(list string) string {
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

// knownMasters is an election.Detector for a list of masters that may change while a command runs.
type knownMasters func() []string

// Detect returns the master after previous, wrapping around.
func (m knownMasters) Detect(ctx context.Context, previous string) (string, error) {
	all := m()
	return all[(slices.Index(all, previous)+1)%len(all)], ctx.Err()
}

// Watch waits until ctx ends, because a list does not identify the leader.
func (knownMasters) Watch(ctx context.Context, _ string) (string, error) {
	<-ctx.Done()
	return "", context.Cause(ctx)
}

// connect selects the cluster that f names in d.Logins, and returns the detector for its masters.
func (f clusterFlags) connect(d Deps) (masters election.Detector, zooKeeper bool, err error) {
	t, detector, err := f.target()
	if err == nil {
		err = d.Logins.Select(t)
	}
	if detector != nil {
		return detector, true, err
	}
	return knownMasters(d.Logins.Masters), false, err
}

// adviseLogin returns an error that names the command to log in with, if a master has refused a call for lack of a login.
// It returns any other err unchanged.
func (o *operator) adviseLogin(err error) error {
	status, message := 0, ""
	if e := (*client.Error)(nil); errors.As(err, &e) {
		status, message = e.Status, e.Message
	} else if e := (*login.RequiredError)(nil); errors.As(err, &e) {
		return e
	}
	// Without a login, a command doesn't know the cluster's authority, and therefore uses plain HTTP.
	if status == http.StatusUnauthorized || client.ReasonOf(err) == reasons.TLSRequired {
		return o.logins.Required(oneLine(message))
	}
	return err
}
