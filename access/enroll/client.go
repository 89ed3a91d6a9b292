package enroll

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"mezzo/access/authority"
	"mezzo/internal/errs"
)

// Waiting times between attempts to get a certificate.
const (
	firstRetry = time.Second
	lastRetry  = 30 * time.Second
)

// Run keeps an agent's certificate and its authority.Trust up to date until ctx ends. It does so by reporting to
// the leader at regular intervals.
func (m *Machine) Run(ctx context.Context) {
	for logged := ""; ctx.Err() == nil; {
		wait, err := m.follow(ctx)
		if err != nil && err.Error() != logged && ctx.Err() == nil {
			m.cfg.Log.Warn("this machine can't report to the leading master; retrying", "err", err)
		}
		logged = fmt.Sprint(err)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// follow reports to the leader once, adopts the Trust in the answer, and renews the certificate if needed. If the
// certificate has expired, it first joins again. It returns how long to wait before the next report.
func (m *Machine) follow(ctx context.Context) (wait time.Duration, err error) {
	if end := m.Identity().Expires(); time.Now().After(end) {
		if err := m.join(ctx); err != nil {
			return lastRetry, fmt.Errorf("its certificate expired on %s; if the clock is right, %w", end.Format(time.DateOnly), err)
		}
		m.cfg.Log.Info("this machine's certificate had expired, and it has joined again")
	}
	sent := m.Identity().Report()
	var b bulletin
	err = fmt.Errorf("there is no master to ask: %w", errs.Unavailable)
	for _, master := range m.cfg.Masters() {
		if b, err = m.report(ctx, master, sent); err == nil {
			err = m.adopt(b.Trust, nil)
			break
		}
	}
	if m.Identity().Renew(time.Now()) || err == nil && b.Signer != m.Identity().Report().Signer {
		if failed := m.insist(ctx, "/renew", "", authority.Client(m.Identity, authority.Master)); failed != nil {
			return lastRetry, fmt.Errorf("renew this machine's certificate: %w", failed)
		}
		m.cfg.Log.Info("this machine has a new certificate")
	}
	switch {
	case err != nil:
		return reportInterval, err
	case m.Identity().Report() != sent:
		return 0, nil // a rotation may wait for the news
	}
	return b.interval(), nil
}

// interval returns how long to wait before the next report. It is kept between a second and an hour, so that a
// wrong value from a master can't stop machines from reporting.
func (b *bulletin) interval() time.Duration {
	return min(max(time.Duration(b.IntervalMillis)*time.Millisecond, time.Second), time.Hour)
}

// report sends a report to one master, which redirects it to the leader.
func (m *Machine) report(ctx context.Context, master string, r authority.Report) (b bulletin, err error) {
	body, err := json.Marshal(r)
	if err != nil {
		return b, fmt.Errorf("report to %s: %w", master, err)
	}
	err = ask(ctx, m.client(authority.Client(m.Identity, authority.Master)), "https://"+master+"/trust", body, &b)
	return b, err
}

// client returns an HTTP client that opens a connection for each request, so that masters see the
// current certificate.
func (m *Machine) client(secure *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true, DialContext: m.cfg.Dial}, Timeout: 30 * time.Second,
	}
}

// insist requests a certificate from one master after the other and saves it. It returns when a
// master has signed or refused the request, or when ctx ends.
func (m *Machine) insist(ctx context.Context, path, token string, secure *tls.Config) error {
	key, csr, err := authority.NewKey()
	if err != nil {
		return err
	}
	q := request{Token: token, Request: string(csr), Names: m.cfg.Names}
	if before := m.Identity(); before != nil && token != "" {
		if q.Before, err = before.Vouch(csr); err != nil {
			return err
		}
	}
	body, err := json.Marshal(q)
	if err != nil {
		return fmt.Errorf("ask for a certificate: %w", err)
	}
	client := m.client(secure)
	for wait := firstRetry; ; wait = min(2*wait, lastRetry) {
		for _, master := range m.cfg.Masters() {
			var a answer
			err := ask(ctx, client, "https://"+master+path, body, &a)
			if err == nil {
				return m.keep(key, a)
			}
			if errors.Is(err, errs.Invalid) {
				return err
			}
			m.cfg.Log.Warn("no certificate yet; retrying", "master", master, "err", err)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// maxAnswerBytes limits the size of a master's answer. It has to leave room for the list of revoked machines.
const maxAnswerBytes = 4 << 20

// ask sends one request to one master, and decodes the answer.
//
// Errors: errs.Invalid if the master refuses it.
func ask(ctx context.Context, c *http.Client, url string, body []byte, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("ask a master: %w", err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := c.Do(r)
	if err != nil {
		return fmt.Errorf("ask a master: %w", err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	switch {
	case err != nil:
		return fmt.Errorf("ask a master: %w", err)
	case resp.StatusCode == http.StatusForbidden || resp.StatusCode == http.StatusBadRequest:
		return fmt.Errorf("the master refuses: %s: %w", strings.TrimSpace(string(text)), errs.Invalid)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("the master answers %s: %s", resp.Status, strings.TrimSpace(string(text)))
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("read the master's answer: %w", err)
	}
	return nil
}
