package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"mezzo/internal/pause"
)

// visitor requests the site's pages through the agent's reverse proxy, and verifies the certificate as a browser would.
type visitor struct {
	client *http.Client

	mu        sync.Mutex
	answered  int             // requests for any page that got the status 200
	latencies []time.Duration // of the answers for the home page since the last call of latency
	failure   error           // of the first request that has failed
}

// newVisitor returns a visitor once the reverse proxy has the site's certificate. It sends no request.
func newVisitor(ctx context.Context, env *environment) (*visitor, error) {
	root, err := env.cli(ctx, "sites", "root").Output()
	if err != nil {
		return nil, fmt.Errorf("mezzo sites root: %w", err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: host}
	config.RootCAs.AppendCertsFromPEM(root)
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return env.dial(ctx, network, net.JoinHostPort(env.ip, "443"))
	}
	err = poll(ctx, func(ctx context.Context) error {
		conn, err := dial(ctx, "tcp", "")
		if err != nil {
			return err
		}
		defer conn.Close()
		return tls.Client(conn, config).HandshakeContext(ctx)
	})
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, DialContext: dial}
	return &visitor{client: &http.Client{Transport: transport}}, err
}

// repeat starts n loops, each of which requests a page, pauses, and requests it again, until a request fails or stop is called.
//
// stop waits for the answers to the requests in flight. If it canceled them, the proxy would count them with the status 499.
func (v *visitor) repeat(ctx context.Context, path string, n int, gap time.Duration) (stop func()) {
	repeating, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	for range n {
		loops.Go(func() {
			for repeating.Err() == nil {
				if _, err := v.visit(ctx, path); err != nil {
					return
				}
				_ = pause.For(repeating, gap) // the loop checks the context
			}
		})
	}
	return func() {
		cancel()
		loops.Wait()
	}
}

// visit requests a page once, and records the outcome.
func (v *visitor) visit(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	began := time.Now()
	page, err := v.get(ctx, path)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		v.failure = cmp.Or(v.failure, fmt.Errorf("the site has failed a request: %w", err))
		return nil, v.failure
	}
	v.answered++
	if path == "/" {
		v.latencies = append(v.latencies, time.Since(began))
	}
	return page, nil
}

func (v *visitor) get(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+host+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := v.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", req.URL, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// latency describes the home page's median latency since the previous call.
func (v *visitor) latency() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	recent := slices.Sorted(slices.Values(v.latencies))
	v.latencies = nil
	if len(recent) == 0 {
		return "still loading"
	}
	return fmt.Sprintf("OK in %d ms", recent[len(recent)/2].Milliseconds())
}

// result returns the number of answers, and an error if a request has failed.
func (v *visitor) result() (answered int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.answered, v.failure
}
