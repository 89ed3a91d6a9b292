package login

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// An agent may be compromised, so it never gets the user's own token. It gets one that is valid nowhere else.

// agentToken is a token for one agent.
type agentToken struct {
	text    string
	renewAt time.Time // half way to its end
}

// toAgent sends a request to an agent of a cluster with certificates.
func (s *session) toAgent(r *http.Request, now time.Time) (*http.Response, error) {
	if s.hasSocket(r) {
		return s.local.transport.RoundTrip(r)
	}
	if s.Token != "" && r.Header.Get("Authorization") == "" {
		token, err := s.tokenFor(r.Context(), r.URL.Hostname(), now)
		if err != nil {
			return nil, fmt.Errorf("get a token for agent %s: %w", r.URL.Host, err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
	}
	r.URL.Scheme = "https"
	resp, err := s.secure.agents.RoundTrip(r)
	if err == nil {
		resp.Header.Del("Location") // or the agent could make this user send the request to a master
	}
	return resp, err
}

// tokenFor returns a token for the agent at host. If no fresh token is cached, it asks the masters in turn.
func (s *session) tokenFor(ctx context.Context, host string, now time.Time) (text string, err error) {
	if known, ok := s.agents.Load(host); ok && now.Before(known.(agentToken).renewAt) {
		return known.(agentToken).text, nil
	}
	masters := s.Masters
	if last := s.answered.Load(); last != nil {
		masters = append([]string{*last}, masters...)
	}
	for _, master := range masters {
		var expires time.Time
		if text, expires, err = s.askToken(ctx, master, host); err == nil {
			s.agents.Store(host, agentToken{text, now.Add(expires.Sub(now) / 2)})
			break
		}
	}
	return text, err
}

func (s *session) askToken(ctx context.Context, master, host string) (text string, expires time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+master+"/login/agent?host="+url.QueryEscape(host), nil)
	if err != nil {
		return "", expires, err
	}
	r.Header.Set("Authorization", "Bearer "+s.Token)
	resp, err := s.toMaster(r)
	if err != nil {
		return "", expires, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", expires, fmt.Errorf("master %s answers %s: log in again, or upgrade the master", master, resp.Status)
	}
	var answer struct {
		Token   string
		Expires int64
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&answer)
	return answer.Token, time.Unix(answer.Expires, 0), err
}
