package login

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"mezzo/internal/liveness"
)

// An agent could be compromised, so it never receives the user's own token. Instead, the session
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
	if s.Token != "" && r.Header.Get("Authorization") == "" && r.URL.Path != "/health" {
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

// requestToken exchanges the user's token, at the given master, for one that is valid only on host.
func (s *session) requestToken(ctx context.Context, master, host string) (text string, expires time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	agent := url.URL{Host: host}
	query := url.Values{"host": {agent.Hostname()}, "port": {agent.Port()}}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+master+"/login/agent?"+query.Encode(), nil)
	if err != nil {
		return "", expires, err
	}
	r.Header.Set("Authorization", "Bearer "+s.Token)
	resp, err := s.sendToMaster(r) // switches to https, unless it uses a local socket
	if err != nil {
		return "", expires, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusConflict {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // the status is an error either way
		return "", expires, fmt.Errorf("master %s: %s", master, bytes.TrimSpace(why))
	}
	if resp.StatusCode != http.StatusOK {
		return "", expires, fmt.Errorf("master %s answers %s: run `mezzo login` again", master, resp.Status)
	}
	var answer struct {
		Token   string
		Expires int64 // Unix time in seconds
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&answer)
	return answer.Token, time.Unix(answer.Expires, 0), err
}
