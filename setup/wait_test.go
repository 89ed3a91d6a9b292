package setup

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	"mezzo/internal/flags"
)

// runningUnits is a systemd whose daemons never fail.
type runningUnits struct{ Units }

func (runningUnits) State(context.Context, string) (UnitState, error) {
	return UnitState{Runs: true}, nil
}

func (runningUnits) Log(context.Context, string) string { return "" }

func TestRevokedMachineDoesNotWait(t *testing.T) {
	master, err := enroll.Bootstrap(enroll.Config{Dir: t.TempDir(), Names: []string{"m"}, Log: slog.New(slog.DiscardHandler)}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cfg := enroll.Config{Dir: t.TempDir(), Names: []string{"a"}, Log: slog.New(slog.DiscardHandler)}
	if err := master.CertifyAgent(cfg, time.Now()); err != nil {
		t.Fatal(err)
	}
	d := &daemon{kind: authority.Agent, flags: flags.New()}
	if d.machine, err = enroll.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	trust := master.Identity().Trust()
	trust.Revoked = []string{d.machine.Identity().Machine.ID}
	revoking, err := master.Identity().WithTrust(trust)
	if err != nil {
		t.Fatal(err)
	}
	for identity, want := range map[*authority.Identity]error{master.Identity(): nil, revoking: errs.Conflict} {
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.TLS, server.Config.ErrorLog = authority.Server(func() *authority.Identity { return identity }), log.New(io.Discard, "", 0)
		server.StartTLS()
		defer server.Close()
		m := &Machine{Units: runningUnits{}, Progress: io.Discard, IdentityDir: func(string, authority.Kind) string { return cfg.Dir }}
		r := &run{Machine: m, masters: []string{server.Listener.Addr().String()}}
		missing := "the agent registers"
		err := r.awaitDaemon(t.Context(), d, func() (now string) {
			now, missing = missing, ""
			return now
		})
		if !errors.Is(err, want) || err != nil && !strings.Contains(err.Error(), cfg.Dir) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
