package agentcall_test

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"mezzo/api/mezzo/volumes"
	"mezzo/internal/agentcall"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/testenv"
)

// TestOtherMachineIsRefused lets machine a answer at an address. Only the calls for a may arrive, also after a connection to it is open.
func TestOtherMachineIsRefused(t *testing.T) {
	var arrived atomic.Bool
	server := testenv.ServeAsMachine(t, "a", http.HandlerFunc(func(http.ResponseWriter, *http.Request) { arrived.Store(true) }))
	client := agentcall.New(server.Client().Transport.(*http.Transport))
	for _, c := range []*agentcall.Client{client, client.KeepAlive()} {
		for _, machine := range []string{"a", "b", "", "a"} {
			to := volumes.Endpoint{Addr: server.Listener.Addr().String(), Machine: machine}
			err := c.Decode(t.Context(), to, httpcall.Request{Path: "/"}, nil)
			if got, want := arrived.Swap(false), machine == "a"; got != want || (err == nil) != want {
				t.Errorf("a call for machine %q: arrived %t, error %v", machine, got, err)
			}
		}
	}
}

func TestWithoutCertificates(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	c := agentcall.New(liveness.Transport(nil))
	if err := c.Decode(t.Context(), volumes.Endpoint{Addr: server.Listener.Addr().String()}, httpcall.Request{Path: "/"}, nil); err != nil {
		t.Error(err)
	}
}
