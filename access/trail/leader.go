package trail

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"net/http"
	"time"

	"mezzo/access/token"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// ToLeader returns a Config.Send that reports to the master at the address that leader returns, which is empty if none leads. cfg has
// this machine's certificate. It is nil in a cluster without certificates.
func ToLeader(cfg *tls.Config, leader func() string) func(context.Context, []audit.Record) error {
	transport, scheme := liveness.Transport(cfg), "https://"
	if cfg == nil {
		scheme = "http://"
	}
	client := httpcall.Direct(transport)
	return func(ctx context.Context, records []audit.Record) error {
		addr := leader()
		if addr == "" {
			return fmt.Errorf("no master leads: %w", errs.Unavailable)
		}
		err := httpcall.Decode(ctx, client, scheme+addr, httpcall.Request{Path: audit.ReportPath, JSON: audit.Report{Records: records}}, nil)
		if err == nil {
			return nil
		}
		transport.CloseIdleConnections() // the next one shows the current certificate
		if status := httpcall.StatusOf(err); status == http.StatusNotFound || status == http.StatusForbidden {
			return fmt.Errorf("report to %s: %w: %w", addr, err, errs.Unsupported) // it has an earlier release, or can't identify this machine
		}
		return fmt.Errorf("report to %s: %w", addr, err)
	}
}

// Source returns a guard.Deps.Source that trusts the masters' signature, or nil if keys is nil.
func Source(keys func() []ed25519.PublicKey) func(*http.Request) string {
	if keys == nil {
		return nil
	}
	return func(r *http.Request) string {
		text := r.Header.Get(token.SourceHeader)
		if text == "" {
			return ""
		}
		return token.CheckSource(keys(), text, r.Header.Get("Authorization"), time.Now())
	}
}
