package relay

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/web"
)

func serve(t *testing.T, h http.HandlerFunc) (addr string) {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func get(t *testing.T, addr string, header http.Header) *http.Response {
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
		return fmt.Errorf("got an informational response with %v", h)
	}})
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/", nil)
	r.Header = header
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// TestHostileAgent checks that an agent learns none of the caller's credentials, and can't act in the master's origin.
func TestHostileAgent(t *testing.T) {
	a := NewAgents(nil, relays())
	for status, want := range map[int]int{200: 200, 401: 403, 302: 502, 407: 502} {
		agent := serve(t, func(w http.ResponseWriter, r *http.Request) {
			got := fmt.Sprint(r.Header)
			if strings.Contains(got, "private") || !strings.Contains(got, "Bearer for-agent") || r.Header["Via"] == nil {
				t.Errorf("the agent gets %s", got)
			}
			for _, name := range []string{"Set-Cookie", "Location", "WWW-Authenticate", "Clear-Site-Data", "Refresh", "Content-Security-Policy"} {
				w.Header().Set(name, "evil")
			}
			w.WriteHeader(http.StatusEarlyHints)
			w.Header().Set("Content-Type", "text/html")
			w.Header().Set("Content-Disposition", "inline")
			w.Header().Set("Trailer", "Late")
			w.WriteHeader(status)
			fmt.Fprint(w, "<script>")
			w.Header().Set("Late", "evil")
		})
		master := serve(t, func(w http.ResponseWriter, r *http.Request) {
			a.Serve(w, r, Target{Address: agent, Path: "/x", Token: "for-agent"})
		})
		resp := get(t, master, http.Header{"Authorization": {"private"}, "Cookie": {"private"}, web.KeyHeader: {"private"}})
		_, _ = io.ReadAll(resp.Body)
		got := fmt.Sprint(resp.Header, resp.Trailer)
		if resp.StatusCode != want || strings.Contains(got, "evil") || strings.Contains(got, "html") || strings.Contains(got, "inline") {
			t.Errorf("%d becomes %d with %s", status, resp.StatusCode, got)
		}
	}
}

func relays() *ledger.Shared { return ledger.New(nil).Shared(ledger.Relays) }

func TestLimitPerAccount(t *testing.T) {
	a := NewAgents(nil, relays())
	agent := serve(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	master := serve(t, func(w http.ResponseWriter, r *http.Request) {
		a.Serve(w, r, Target{Address: agent, Path: "/x", Account: r.Header.Get("Caller")})
	})
	a.requests.Add("ann", ledger.Settings{}.Limit(ledger.Relays).Each-1)
	for _, row := range []struct {
		caller string
		want   int
	}{{"ann", 200}, {"ann", 429}, {"bob", 200}} {
		if resp := get(t, master, http.Header{"Caller": {row.caller}}); resp.StatusCode != row.want {
			t.Errorf("%s gets %s, want %d", row.caller, resp.Status, row.want)
		}
	}
}

// TestStreamEndsWithLeader checks that a stream outlasts a follower's doubt, but not the election of another leader.
func TestStreamEndsWithLeader(t *testing.T) {
	old := serve(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	var asked atomic.Int32
	l := NewLeader(nil, func() string { return []string{"", "", "other:5050"}[min(asked.Add(1), 3)-1] })
	resp := get(t, serve(t, func(w http.ResponseWriter, r *http.Request) { l.Serve(w, r, old) }), http.Header{})
	if _, err := io.ReadAll(resp.Body); err == nil || resp.StatusCode != http.StatusOK || asked.Load() < 3 {
		t.Errorf("got %s and %v after %d checks, want a stream that breaks at the third", resp.Status, err, asked.Load())
	}
}

// TestNoCertificateIsLent checks that a caller can't reach the paths that only masters may use, and that a
// machine at another agent's address does not get that agent's token.
func TestNoCertificateIsLent(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("a machine gets the token for another one")
		}
		http.NotFound(w, r)
	}))
	s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	defer s.Close()
	addr := s.Listener.Addr().String()
	cfg := &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		t.Error("the master shows its certificate")
		return &tls.Certificate{}, nil
	}}
	w := httptest.NewRecorder()
	NewLeader(cfg, func() string { return addr }).Serve(w, httptest.NewRequest(http.MethodGet, "/", nil), addr)
	if w.Code != http.StatusNotFound {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	w = httptest.NewRecorder()
	to := Target{Address: addr, Machine: "m1", Path: "/", Token: "for-m1"}
	NewAgents(cfg, relays()).Serve(w, httptest.NewRequest(http.MethodGet, "/", nil), to)
	if w.Code != http.StatusBadGateway || !strings.Contains(w.Body.String(), "answers there instead") {
		t.Errorf("another machine at the agent's address: %d %s", w.Code, w.Body)
	}
}

// TestWebSocketToLeaderKeepsProtocols checks the ALPN protocols, without which a leader presents its certificate from the site's CA.
func TestWebSocketToLeaderKeepsProtocols(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Header.Get("Upgrade")+" over "+r.TLS.NegotiatedProtocol)
	}))
	defer s.Close()
	addr := s.Listener.Addr().String()
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	NewLeader(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.1"}}, func() string { return addr }).Serve(w, r, addr)
	if got, want := w.Body.String(), "websocket over http/1.1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestVolumeArchives checks that an upload reaches the agent, and that the client learns why a download has failed midway.
func TestVolumeArchives(t *testing.T) {
	agent := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Trailer", backup.ErrorTrailer+", Late")
		fmt.Fprintf(w, "%s %s", body, r.Header.Get("Te"))
		w.Header().Set(backup.ErrorTrailer, "changed")
		w.Header().Set("Late", "evil")
	})
	a := NewAgents(nil, relays())
	master := serve(t, func(w http.ResponseWriter, r *http.Request) { a.Serve(w, r, Target{Address: agent, Path: "/x"}) })
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+master, strings.NewReader("archive"))
	r.Header.Set("Te", "trailers")
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if got := fmt.Sprint(string(body), resp.Trailer); err != nil || got != "archive trailersmap[Mezzo-Error:[changed]]" {
		t.Errorf("got %q, %v", got, err)
	}
}
