package executor_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/executor"
)

// TestTLS checks that an executor subscribes and sends updates over TLS, but only to an agent whose
// certificate it trusts. A proxy that accepts only TLS stands in front of the fake agent.
func TestTLS(t *testing.T) {
	a := newFakeAgent(t, func(s *subscription) {
		s.Send(subscribedEvent(), launchEvent("t1"))
		ack(s) // waits for the executor's update and acknowledges it
		s.Send(shutdownEvent())
		s.Hold()
	})
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.Addr()})
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The server closes the request's body when the response begins. If the proxy is still reading
		// that body then, it drops the stream. So it gets a copy.
		call, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(call))
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	run := func(roots *x509.CertPool) error {
		c := newClient(t, proxy.Listener.Addr().String(), func(cfg *executor.Config) {
			cfg.TLS = &tls.Config{RootCAs: roots}
			cfg.Checkpoint = false // so that Run returns after a failed connection instead of retrying
		})
		wait := start(t, c, executor.Handler{Launch: func(ctx context.Context, _ *v1.TaskInfo) error {
			return c.Update(ctx, status("t1", v1.TaskState_TASK_FINISHED))
		}})
		return wait() // the result of c.Run
	}
	if err := run(x509.NewCertPool()); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("with an untrusted certificate: Run = %v, want a certificate error", err)
	}
	if n := len(a.Subscribed()); n > 0 {
		t.Errorf("with an untrusted certificate: %d subscriptions, want none", n)
	}
	roots := x509.NewCertPool()
	roots.AddCert(proxy.Certificate())
	if err := run(roots); err != nil {
		t.Errorf("with a trusted certificate: Run = %v", err)
	}
}
