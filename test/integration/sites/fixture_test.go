// Package sites tests x-mezzo.https as a whole: from a Compose file, through certificates and the agents' reverse proxies, to a visitor.
package sites

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"mezzo/internal/pause"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// buildApp compiles testdata/app into the network's directory.
func buildApp(t *testing.T, n *netns.Network) {
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(n.Dir, "app"), "./testdata/app")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the application: %v\n%s", err, out)
	}
}

// up writes a project with one service of the application, and returns the command line that deploys it. keys are further keys of that
// service, which is called web unless the project's name has the form PROJECT/SERVICE.
func up(n *netns.Network, project, greeting, keys string) string {
	project, service, _ := strings.Cut(project+"/web", "/")
	service, _, _ = strings.Cut(service, "/")
	n.Write(project+".yaml", fmt.Sprintf(`name: %s
services:
  %s: {image: "%s", command: /app, restart: always, volumes: ["./app:/app:ro"], environment: {GREETING: %s}, %s}
`, project, service, n.Busybox(), greeting, keys))
	return "mezzo up -f " + project + ".yaml"
}

// https returns the keys of a service with a host name and some replicas.
func https(host string, replicas int) string {
	return fmt.Sprintf(`x-mezzo: {https: "%s:8000"}, deploy: {replicas: %d, update_config: {monitor: 1s}}`, host, replicas)
}

// nextStep returns the command that a refusal tells an admin to run.
func nextStep(t *testing.T, refusal string) string {
	t.Helper()
	found := regexp.MustCompile(`(?m)an admin runs: (mezzo .*)$`).FindStringSubmatch(refusal)
	if found == nil {
		t.Fatalf("the refusal names no command:\n%s", refusal)
	}
	return found[1]
}

// visitor reaches one site through one machine.
type visitor struct {
	host    string
	through *netns.Host
	client  *http.Client
	serial  atomic.Value // of the last certificate, as a string
}

// newVisitor returns a visitor that opens a connection for each request, or that keeps one with HTTP/2. It accepts an expired
// certificate, because a loaded machine may renew the short ones of a test too late.
func newVisitor(host string, through *netns.Host, roots *x509.CertPool, keepAlive bool) *visitor {
	v := &visitor{host: host, through: through}
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		leaf, others := s.PeerCertificates[0], x509.NewCertPool()
		for _, c := range s.PeerCertificates[1:] {
			others.AddCert(c)
		}
		v.serial.Store(leaf.SerialNumber.String())
		_, err := leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: others, CurrentTime: leaf.NotAfter})
		return err
	}}
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(netns.ObserverIP)}}
	v.client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: config, DisableKeepAlives: !keepAlive, ForceAttemptHTTP2: keepAlive,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", through.IP+":443")
		},
	}}
	return v
}

// visit returns the site's greeting. It forges the visitor's address, and fails unless the application has got the real one.
func (v *visitor) visit(ctx context.Context) (greeting string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+v.host, nil)
	r.Header.Set("X-Forwarded-For", "192.0.2.1")
	resp, err := v.client.Do(r)
	if err != nil {
		return "", fmt.Errorf("through %s: %w", v.through, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	greeting, ok := strings.CutSuffix(string(body), " https ["+netns.ObserverIP+"]\n")
	if err != nil || !ok {
		return "", fmt.Errorf("%s through %s: got %s with %q (%w)", v.host, v.through, resp.Status, body, err)
	}
	return greeting, nil
}

// await waits until the site has a greeting.
func (v *visitor) await(t *testing.T, want string) {
	t.Helper()
	var last string
	testenv.Until(t, fmt.Sprintf("%s says %s through %s", v.host, want, v.through), func() bool {
		got, err := v.visit(t.Context())
		if now := fmt.Sprint(got, err); now != last {
			t.Logf("%s: %s", v.host, now)
			last = now
		}
		return got == want
	})
}

// browse visits the site again and again until ctx ends, and fails the test for each lost request.
func (v *visitor) browse(ctx context.Context, t *testing.T, visits *atomic.Int64) {
	for pause.For(ctx, 100*time.Millisecond) == nil {
		if _, err := v.visit(ctx); err != nil && ctx.Err() == nil {
			t.Errorf("%s: a request was lost: %v", time.Now().Format(time.TimeOnly), err)
		}
		visits.Add(1)
	}
}

// openSocket opens a WebSocket, and returns a function that fails the test unless that WebSocket still works.
func (v *visitor) openSocket(t *testing.T) (check func(when string)) {
	t.Helper()
	conn, _, err := websocket.Dial(t.Context(), "wss://"+v.host+"/echo", &websocket.DialOptions{HTTPClient: v.client})
	must(t, err)
	t.Cleanup(func() { _ = conn.CloseNow() })
	return func(when string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		_ = conn.Write(ctx, websocket.MessageText, []byte(when)) // Read fails too
		if _, echo, err := conn.Read(ctx); string(echo) != when {
			t.Fatalf("%s, the WebSocket to %s through %s echoes %q: %v", when, v.host, v.through, echo, err)
		}
	}
}
