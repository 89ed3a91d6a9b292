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
	"mezzo/api/mezzo/failure"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// An agent could be compromised, so it never receives the user's own token or secret. Instead, the session
// asks a master for a token that is valid only on that agent.

// agentToken is a token for one agent.
type agentToken struct {
	text    string
	machine string    // the machine ID of the agent; empty if the master has named none
	renewAt time.Time // halfway through the token's lifetime
}

// toAgent is the context key that ToAgent sets.
type toAgent struct{}

// ToAgent returns a context that marks requests as meant for the agent with an ID. Their token is then valid on no other machine,
// even if another agent claims the same address.
func ToAgent(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, toAgent{}, id)
}

// agentTarget names the agent that a token is for.
type agentTarget struct {
	id   string // may be empty
	addr string // "name:port"
}

// sendToAgent sends r to an agent of a TLS cluster, through the agent's local socket if possible,
// and otherwise over TLS with an agent token. It modifies r.
func (s *session) sendToAgent(r *http.Request, now time.Time) (*http.Response, error) {
	if s.hasSocket(r) {
		return s.local.transport.RoundTrip(r)
	}
	transport := s.secure.agents
	// /health needs no token, so checking an agent does not depend on the masters.
	if (s.Token != "" || s.Secret != "") && r.Header.Get("Authorization") == "" && r.URL.Path != "/health" {
		id, _ := r.Context().Value(toAgent{}).(string)
		token, err := s.tokenFor(r.Context(), agentTarget{id, r.URL.Host}, now)
		if err != nil {
			return nil, fmt.Errorf("get a token for agent %s: %w", r.URL.Host, err)
		}
		r.Header.Set("Authorization", "Bearer "+token.text)
		if token.machine != "" {
			transport = s.secure.machines.To(token.machine)
		}
	}
	r.URL.Scheme = "https"
	resp, err := transport.RoundTrip(r)
	if err == nil {
		resp.Header.Del("Location") // otherwise the agent could redirect the request to a master, with the user's token
	}
	return resp, err
}

// tokenFor returns a token for an agent. If no fresh token is cached, it asks the masters.
func (s *session) tokenFor(ctx context.Context, to agentTarget, now time.Time) (agentToken, error) {
	if cached, ok := s.agentTokens.Load(to); ok && now.Before(cached.(agentToken).renewAt) {
		return cached.(agentToken), nil
	}
	masters := s.Masters
	// Start with the master that responded most recently.
	if last := s.lastMaster.Load(); last != nil {
		masters = slices.Compact(append([]string{*last}, masters...))
	}
	return liveness.First(ctx, masters, func(ctx context.Context, master string) (agentToken, error) {
		answer, err := s.requestToken(ctx, master, to)
		token := agentToken{text: answer.Token, machine: answer.Machine, renewAt: now.Add(time.Unix(answer.Expires, 0).Sub(now) / 2)}
		if err == nil {
			s.agentTokens.Store(to, token)
		}
		return token, err
	})
}

// requestToken exchanges the user's token or secret, at the given master, for a token that is valid only on one agent.
func (s *session) requestToken(ctx context.Context, master string, to agentTarget) (answer accounts.Token, err error) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	agent := url.URL{Host: to.addr}
	query := url.Values{"host": {agent.Hostname()}, "port": {agent.Port()}, "agent": {to.id}}
	r := httpcall.Request{Method: http.MethodPost, Path: "/login/agent", Query: query, MaxBytes: maxTokenBytes}
	send := httpcall.Transport(func(r *http.Request) (*http.Response, error) {
		s.addCredentials(r)
		return s.sendToMaster(r)
	})
	// sendToMaster switches to https, unless it uses a local socket.
	err = httpcall.Decode(ctx, httpcall.Direct(send), "http://"+master, r, &answer)
	// The refusal is not wrapped, because the caller would take it for that of the agent.
	switch e, refused := errors.AsType[*httpcall.Error](err); {
	case refused && e.Status == http.StatusUnauthorized:
		err = failure.Unauthenticated.Errorf("master %s: %s: run `%s`", master, withoutHint(e.Message), s.RenewCommand())
	case refused:
		err = failure.Of(e).Errorf("master %s: %s", master, e.Error())
	}
	return answer, err
}

// maxTokenBytes limits the answer to a login.
const maxTokenBytes = 1 << 20
