package main

import (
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
)

// visitor requests the site's pages through the agent's reverse proxy, and verifies the certificate as a browser would.
type visitor struct {
	client *http.Client

	mu        sync.Mutex
	latencies []time.Duration // of all answers for the home page, oldest first
	shown     int             // the length of latencies at the last call of latency
	failure   error           // of the first request for the home page that has failed
}

// startVisitor prints the home page, and then requests it twice a second until ctx ends or a request fails.
func startVisitor(ctx context.Context, env *environment) (*visitor, error) {
	root, err := env.cli(ctx, "sites", "root").Output()
	if err != nil {
		return nil, fmt.Errorf("mezzo sites root: %w", err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(root)
	v := &visitor{client: &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: trusted}, ForceAttemptHTTP2: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return env.dial(ctx, network, net.JoinHostPort(env.ip, "443"))
		},
	}}}
	var page []byte
	if err := poll(ctx, func(ctx context.Context) (err error) {
		page, err = v.get(ctx, "/")
		return err
	}); err != nil {
		return nil, err
	}
	fmt.Printf("From now on, a visitor loads https://%s twice a second, and reads: %s", host, page)
	go func() {
		for range time.Tick(500 * time.Millisecond) {
			if !v.visit(ctx) {
				return
			}
		}
	}()
	return v, nil
}

// visit requests the home page once, records the outcome, and reports whether the site has answered.
func (v *visitor) visit(ctx context.Context) bool {
	began := time.Now()
	_, err := v.get(ctx, "/")
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		v.failure = fmt.Errorf("the site has failed a request: %w", err)
		return false
	}
	v.latencies = append(v.latencies, time.Since(began))
	return true
}

// search keeps n requests for the expensive page in flight, until ctx ends.
func (v *visitor) search(ctx context.Context, n int) {
	for range n {
		go func() {
			for ctx.Err() == nil {
				_, _ = v.get(ctx, "/cgi-bin/search") // only the load matters, and the chart checks that
			}
		}()
	}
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
	recent := slices.Sorted(slices.Values(v.latencies[v.shown:]))
	v.shown = len(v.latencies)
	if len(recent) == 0 {
		return "no new answer"
	}
	return fmt.Sprintf("OK in %d ms", recent[len(recent)/2].Milliseconds())
}

// result returns the number of answers for the home page, and an error if a request has failed.
func (v *visitor) result() (answered int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.latencies), v.failure
}
