package login

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"mezzo/api/mezzo/accounts"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// An agent could be compromised, so it never receives the user's own token or secret. Instead, the session
// asks a master for a token that is valid only on that agent.

// agentToken is a token for one agent.
type agentToken struct {
	text    string
	renewAt time.Time // halfway through the token's lifetime
}

// sendToAgent sends r to an agent of a TLS cluster, through the agent's local socket if possible,
// and otherwise over TLS with an agent token. It modifies r.
func (s *session) sendToAgent(r *http.Request, now time.Time) (*http.Response, error) {
	if s.hasSocket(r) {
		return s.local.transport.RoundTrip(r)
	}
	// /health needs no token, so checking an agent does not depend on the masters.
	if (s.Token != "" || s.Secret != "") && r.Header.Get("Authorization") == "" && r.URL.Path != "/health" {
		token, err := s.tokenFor(r.Context(), r.URL.Host, now)
		if err != nil {
			return nil, fmt.Errorf("get a token for agent %s: %w", r.URL.Host, err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
	}
	r.URL.Scheme = "https"
	resp, err := s.secure.agents.RoundTrip(r)
	if err == nil {
		resp.Header.Del("Location") // otherwise the agent could redirect the request to a master, with the user's token
	}
	return resp, err
}

// tokenFor returns a token for the agent at host, "name:port". If no fresh token is cached, it asks the masters.
func (s *session) tokenFor(ctx context.Context, host string, now time.Time) (text string, err error) {
	if cached, ok := s.agentTokens.Load(host); ok && now.Before(cached.(agentToken).renewAt) {
		return cached.(agentToken).text, nil
	}
	masters := s.Masters
	// Start with the master that responded most recently.
	if last := s.lastMaster.Load(); last != nil {
		masters = slices.Compact(append([]string{*last}, masters...))
	}
	return liveness.First(ctx, masters, func(ctx context.Context, master string) (string, error) {
		text, expires, err := s.requestToken(ctx, master, host)
		if err == nil {
			s.agentTokens.Store(host, agentToken{text: text, renewAt: now.Add(expires.Sub(now) / 2)})
		}
		return text, err
	})
}

// requestToken exchanges the user's token or secret, at the given master, for a token that is valid only on host.
func (s *session) requestToken(ctx context.Context, master, host string) (text string, expires time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	agent := url.URL{Host: host}
	query := url.Values{"host": {agent.Hostname()}, "port": {agent.Port()}}
	r := httpcall.Request{Method: http.MethodPost, Path: "/login/agent", Query: query, MaxBytes: maxTokenBytes}
	send := httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		s.addCredentials(r)
		return s.sendToMaster(r)
	})
	var answer accounts.Token
	// sendToMaster switches to https, unless it uses a local socket.
	err = httpcall.Decode(ctx, httpcall.Direct(send), "http://"+master, r, &answer)
	// The refusal is not wrapped, because the caller would take it for that of the agent.
	switch e, refused := errors.AsType[*httpcall.Error](err); {
	case refused && e.Status == http.StatusUnauthorized:
		err = fmt.Errorf("master %s: %s: run `%s`", master, withoutHint(e.Message), s.RenewCommand())
	case refused:
		err = fmt.Errorf("master %s: %s", master, e.Error())
	}
	return answer.Token, time.Unix(answer.Expires, 0), err
}

// maxTokenBytes limits the answer to a login.
const maxTokenBytes = 1 << 20
