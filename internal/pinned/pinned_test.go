package pinned_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"testing"

	"mezzo/internal/pinned"
	"mezzo/internal/testenv"
)

func get(t *testing.T, transport *http.Transport, url string) error {
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// TestOnlyTheNamedMachine also checks that an idle connection to one machine is not reused for another at the same address.
func TestOnlyTheNamedMachine(t *testing.T) {
	for _, id := range []string{"a", ""} {
		server := testenv.ServeAsMachine(t, id, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		all := pinned.New(server.Client().Transport.(*http.Transport), 8)
		t.Cleanup(all.CloseIdleConnections)
		for _, expected := range []string{"a", "b", "", "a"} {
			if err := get(t, all.To(expected), server.URL); (err == nil) != (id == "a" && expected == "a") {
				t.Errorf("expecting machine %q at machine %q: got %v", expected, id, err)
			}
		}
	}
}

// TestWebSocketKeepsProtocols checks the ALPN protocols, by which an agent with two certificates chooses the one with its machine ID.
func TestWebSocketKeepsProtocols(t *testing.T) {
	server := testenv.ServeAsMachine(t, "a", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS.NegotiatedProtocol != "http/1.1" {
			t.Error("the client has offered no ALPN protocols")
		}
	}))
	base := server.Client().Transport.(*http.Transport)
	base.TLSClientConfig.NextProtos = []string{"http/1.1"}
	all := pinned.New(base, 8)
	t.Cleanup(all.CloseIdleConnections)
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	resp, err := all.To("a").RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

func TestBaseStillVerifies(t *testing.T) {
	server, errRevoked := testenv.ServeAsMachine(t, "a", http.NotFoundHandler()), errors.New("revoked")
	base := server.Client().Transport.(*http.Transport)
	base.TLSClientConfig.VerifyConnection = func(tls.ConnectionState) error { return errRevoked }
	if err := get(t, pinned.New(base, 8).To("a"), server.URL); !errors.Is(err, errRevoked) {
		t.Errorf("got %v, want the error of the base transport's check", err)
	}
}
