package keeper

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"mezzo/access/directory"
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
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("ask master %s: %w", master, err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+master+path, bytes.NewReader(text))
	if err != nil {
		return fmt.Errorf("ask master %s: %w", master, err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := c.Do(r)
	if err != nil {
		return fmt.Errorf("ask master %s: %w", master, err)
	}
	defer resp.Body.Close()
	text, err = io.ReadAll(io.LimitReader(resp.Body, maxPeerBytes))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.300s", resp.Status, bytes.TrimSpace(text))
	}
	if err == nil {
		err = json.Unmarshal(text, answer)
	}
	if err != nil {
		return fmt.Errorf("ask master %s: %w", master, err)
	}
	return nil
}
