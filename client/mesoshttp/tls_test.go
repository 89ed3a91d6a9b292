package mesoshttp_test

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/client/mesoshttp"
)

// TestTLS checks that, with TLS enabled through LIBPROCESS_SSL_*, a client sends its password only
// to trusted servers and never in clear text. The follower redirects to the leader with an http://
// URL, which the client must upgrade to HTTPS. Each case gives the environment as a URL query.
func TestTLS(t *testing.T) {
	leader := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if principal, secret, _ := r.BasicAuth(); principal != "web" || secret != "w" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer leader.Close()
	follower := httptest.NewTLSServer(http.RedirectHandler("http://"+leader.Listener.Addr().String(), http.StatusTemporaryRedirect))
	defer follower.Close()
	// All httptest servers share one self-signed certificate, so it serves as the CA for both.
	dir := t.TempDir()
	file := filepath.Join(dir, "authority.crt")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leader.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	// call sends a request to the follower, and returns the final status or the error text.
	call := func(variables string) string {
		env, _ := url.ParseQuery(variables)
		tlsConfig, err := mesoshttp.TLSFromEnv(func(name string) string { return env.Get(strings.TrimPrefix(name, "LIBPROCESS_SSL_")) })
		if err != nil {
			return errs.Text(err)
		}
		c := mesoshttp.NewHTTP(tlsConfig, &v1.Credential{Principal: new("web"), Secret: new("w")})
		defer c.CloseIdleConnections()
		resp, err := c.Get("http://" + follower.Listener.Addr().String())
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		return resp.Status
	}
	for variables, want := range map[string]string{
		"ENABLED=true&CA_FILE=" + file: "200 OK",
		"ENABLED=1&CA_DIR=" + dir:      "200 OK",
		"ENABLED=1&VERIFY_CERT=0":      "200 OK",
		"ENABLED=1":                    "unknown authority",
		"ENABLED=yes":                  "LIBPROCESS_SSL_ENABLED: want true or false",
		"ENABLED=1&CA_FILE=/dev/null":  "CA_FILE: /dev/null has no certificate",
		"ENABLED=1&CERT_FILE=" + file:  "CERT_FILE and KEY_FILE",
	} {
		if got := call(variables); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", variables, got, want)
		}
	}
}
