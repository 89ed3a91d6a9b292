package store

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"

	"mezzo/access/directory"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// maxPeerBytes limits a body between machines. It leaves room for a whole State in base64.
const maxPeerBytes = 2 * directory.MaxBytes

// newClient returns a client for calls to masters. It opens a connection for each call, so that they
// see the current certificate.
func newClient(config *tls.Config) *http.Client {
	transport := liveness.Transport(config)
	transport.DisableKeepAlives = true
	return &http.Client{Transport: transport, Timeout: liveness.CallTimeout}
}

// post sends body to a master as JSON, and decodes its answer.
func post(ctx context.Context, c *http.Client, master, path string, body, answer any) error {
	r := httpcall.Request{Path: path, JSON: body, MaxBytes: maxPeerBytes}
	err := httpcall.Decode(ctx, c, "https://"+master, r, answer)
	if httpcall.StatusOf(err) != 0 { // without its class, which says nothing about the caller's own request
		return fmt.Errorf("ask master %s: %.300s", master, err.Error())
	}
	if err != nil {
		return fmt.Errorf("ask master %s: %w", master, err)
	}
	return nil
}
