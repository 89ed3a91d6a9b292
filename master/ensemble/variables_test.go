package ensemble_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/replog"
	vars "mezzo/replog/state"
	"mezzo/replog/state/remote"
)

// writeAccessFile writes a file for --state_access and returns its path. A line has the form "PREFIX
// HASH", and lets the token with that SHA-256 use the variables whose names begin with PREFIX.
func writeAccessFile(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "access")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func tokenHash(token string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(token))) }

// startMasters starts one master per address, all sharing a replicated log, and stops them when the
// test ends.
func startMasters(t *testing.T, addrs []string, a ensemble.Access, limits ledger.Settings) {
	t.Helper()
	for _, addr := range addrs {
		l, err := replog.Open(replog.Config{Dir: t.TempDir(), Addr: addr, Peers: slices.Clone(addrs), Bootstrap: true},
			replog.Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }})
		if err != nil {
			t.Fatal(err)
		}
		e := ensemble.New(l, nil, slog.New(slog.DiscardHandler))
		cfg := master.Config{IP: "127.0.0.1", RootSubmissions: true, AccountLimits: limits}
		_, port, _ := net.SplitHostPort(addr)
		_, _ = fmt.Sscan(port, &cfg.Port)
		cfg.SetDefaults()
		m, err := master.New(cfg, master.Deps{
			Log: slog.New(slog.DiscardHandler), Version: &v1.VersionInfo{Version: proto.String("1.2.3")},
			Contender: e, Replica: l.Server(), State: e.Variables(a),
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- m.Run(ctx) }()
		t.Cleanup(func() {
			cancel()
			if err := errors.Join(<-done, e.Close()); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestVariables checks that a client can store variables in the masters' log, but only under the
// prefixes that its token grants. It connects to each of three masters in turn, which also tests the
// redirect to the leader.
func TestVariables(t *testing.T) {
	// Find three free ports. The replicas must know all addresses before they start.
	addrs := []string{testenv.FreeAddr(), testenv.FreeAddr(), testenv.FreeAddr()}
	// The token "secret" grants cron/ and shared/, but not other/.
	a, err := ensemble.ReadAccess(writeAccessFile(t, "# a comment", "",
		"cron/ "+tokenHash("secret"), "shared/  "+tokenHash("secret")+" # a trailing comment", "other/ "+tokenHash("theirs")))
	if err != nil {
		t.Fatal(err)
	}
	startMasters(t, addrs, a, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, addr := range addrs {
		client, err := remote.New(remote.Config{Masters: []string{addr}, Token: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		// Writes are compare-and-swap: ok is false if the version is stale. A missing variable has
		// version 0.
		name := "cron/" + addr
		v, err := client.Fetch(ctx, name)
		if err != nil || v.Version() != 0 || v.Name() != name {
			t.Fatalf("fetch of a missing variable: %v, %v", v, err)
		}
		stored, ok, err := client.Store(ctx, v.Mutate([]byte("1")))
		if err != nil || !ok || string(stored.Value()) != "1" || stored.Version() == 0 {
			t.Fatalf("store: %v, %v, %v", stored, ok, err)
		}
		if current, ok, err := client.Store(ctx, v.Mutate([]byte("2"))); err != nil || ok || current.Version() != stored.Version() {
			t.Errorf("stale store: %v, %v, %v; want the current version and false", current, ok, err)
		}
		current, ok, err := client.Commit(ctx, vars.Txn{Put: []vars.Variable{stored.Mutate([]byte("3")), vars.New("shared/" + addr)}})
		if err != nil || !ok || len(current) != 2 {
			t.Errorf("commit: %v, %v, %v; want both variables and true", current, ok, err)
		}
		if names, err := client.Names(ctx, name); err != nil || !slices.Equal(names, []string{name}) {
			t.Errorf("names: %q, %v", names, err)
		}
		if ok, err := client.Expunge(ctx, current[0]); err != nil || !ok {
			t.Errorf("expunge: %v, %v", ok, err)
		}

		// Names outside the token's prefixes are denied. The client reports that as errs.Invalid.
		for _, bad := range []string{"registry/agent/x", "other/x", "cron", ""} {
			if v, err := client.Fetch(ctx, bad); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "state_access") {
				t.Errorf("fetch %q: %v, %v", bad, v, err)
			}
			if _, ok, err := client.Store(ctx, vars.New(bad)); !errors.Is(err, errs.Invalid) || ok {
				t.Errorf("store %q: %v, %v", bad, ok, err)
			}
		}
		if _, err := client.Names(ctx, ""); !errors.Is(err, errs.Invalid) {
			t.Errorf("names with an empty prefix: %v", err)
		}
		// 9 MiB exceeds the size limit for one write.
		if _, _, err := client.Store(ctx, vars.New(name).Mutate(make([]byte, 9<<20))); !errors.Is(err, errs.Exhausted) {
			t.Errorf("store of an oversized value: %v", err)
		}
	}
	unauthorized, err := remote.New(remote.Config{Masters: addrs, Token: "guess"})
	if err != nil {
		t.Fatal(err)
	}
	defer unauthorized.Close()
	if v, err := unauthorized.Fetch(ctx, "cron/x"); !errors.Is(err, errs.Invalid) {
		t.Errorf("fetch with an unknown token: %v, %v", v, err)
	}
	if _, err := remote.New(remote.Config{Masters: addrs}); !errors.Is(err, errs.Invalid) {
		t.Errorf("client without a token: %v", err)
	}
}

// TestReadAccessErrors checks that ReadAccess rejects malformed lines, prefixes that overlap the
// registry, and a missing file.
func TestReadAccessErrors(t *testing.T) {
	// Each bad line follows a comment line, so it is line 2 of its file.
	for line, want := range map[string]string{
		"cron/":                                 "line 2",
		"cron/ " + tokenHash("x") + "z":         "line 2",
		"cron/ 1234":                            "line 2",
		"registry/ " + tokenHash("x"):           "the registry",
		"registry/agent/ " + tokenHash("x"):     "the registry",
		"registry.services/ " + tokenHash("x"):  "the registry", // it has the delegations of services
		"r " + tokenHash("x"):                   "the registry", // "r" is a prefix of "registry/"
		"cron/ " + tokenHash("x") + " and more": "line 2",
	} {
		if a, err := ensemble.ReadAccess(writeAccessFile(t, "# first", line)); !errors.Is(err, errs.Invalid) ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v", line, a, err)
		}
	}
	if _, err := ensemble.ReadAccess("/nowhere"); !errors.Is(err, errs.Invalid) {
		t.Errorf("no file: %v", err)
	}
}
