package images

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"slices"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/liveness/transfer"
	"mezzo/internal/pause"
)

// Masters fetches uploaded images and bundles from whichever master has them. It is safe for concurrent use.
type Masters struct {
	list      func(context.Context) ([]string, error)
	scheme    string
	transport *http.Transport
}

// NewMasters returns a Masters. list returns their current addresses. tlsConfig has the agent's certificate, and
// is nil in a cluster without certificates.
func NewMasters(list func(context.Context) ([]string, error), tlsConfig *tls.Config) *Masters {
	m := &Masters{list: list, scheme: "http", transport: liveness.Transport(tlsConfig)}
	if tlsConfig != nil {
		m.scheme = "https"
	}
	return m
}

// location is where an upload is.
type location struct {
	digest  digest.Digest
	masters []string // the first one has just answered
	refusal error    // the leader's final answer, if it is no
}

// locate finds a master that has a manifest or blob of an owner. path is "/NAME/manifests/…" or "/NAME/blobs/…". It tries as
// often as any download does, which outlasts an election. After a longer outage, the task's framework launches it again.
//
// Errors: errs.NotFound, errs.Forbidden, errs.Unavailable; errs.Unsupported if m is nil.
func (m *Masters) locate(ctx context.Context, owner, path string) (location, error) {
	if m == nil {
		return location{}, fmt.Errorf("this agent has no masters to fetch uploads from: %w", errs.Unsupported)
	}
	retries := transfer.NewRetries(backoff.External)
	for timeouts := 0; ; {
		round, cancel := context.WithTimeoutCause(ctx, liveness.Patience(timeouts), liveness.ErrSilent)
		at, err := m.askAll(round, owner, path)
		if round.Err() != nil {
			timeouts++
		}
		cancel()
		if err == nil {
			return at, at.refusal
		}
		wait, again := retries.Next(&transfer.Failure{})
		if !again && ctx.Err() == nil {
			const why = "no master delivers it; `mezzo image ls` shows their state"
			return location{}, fmt.Errorf("%s: %s: %w", why, errs.Text(err), errs.Unavailable)
		}
		if err := pause.For(ctx, wait); err != nil {
			return location{}, err
		}
	}
}

// askAll is one round of locate. It begins at a random master, so that they share the load.
func (m *Masters) askAll(ctx context.Context, owner, path string) (location, error) {
	addrs, err := m.list(ctx)
	if err != nil || len(addrs) == 0 {
		return location{}, errors.Join(errors.New("this agent knows no master"), err)
	}
	first, err := rand.Int(rand.Reader, big.NewInt(int64(len(addrs))))
	if err != nil {
		return location{}, err
	}
	addrs = slices.Concat(addrs[first.Int64():], addrs[:first.Int64()])
	return liveness.First(ctx, addrs, func(ctx context.Context, addr string) (location, error) {
		resp, err := m.request(ctx, http.MethodHead, addr, owner, path)
		if err != nil {
			return location{}, err
		}
		defer resp.Body.Close()
		switch {
		case resp.StatusCode == http.StatusForbidden:
			return location{refusal: fmt.Errorf("master %s gives uploads only to agents with a certificate: %w", addr, errs.Forbidden)}, nil
		case resp.Header.Get("Docker-Distribution-API-Version") == "":
			return location{}, fmt.Errorf("master %s serves no uploads", addr)
		case resp.StatusCode == http.StatusNotFound:
			return location{refusal: uploads.NotFound(owner, "it")}, nil
		case resp.StatusCode != http.StatusOK:
			return location{}, fmt.Errorf("master %s: %s", addr, resp.Status)
		}
		d, err := uploads.ParseDigest(resp.Header.Get("Docker-Content-Digest"))
		others := slices.DeleteFunc(slices.Clone(addrs), func(other string) bool { return other == addr })
		return location{digest: d, masters: append([]string{addr}, others...)}, err
	})
}

func (m *Masters) request(ctx context.Context, method, addr, owner, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, m.scheme+"://"+addr+uploads.AgentPath+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set(uploads.OwnerHeader, uploads.OwnerValue(owner))
	resp, err := m.transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("master %s: %w", addr, err)
	}
	return resp, nil
}

// hosts presents the masters to containerd's resolver as mirrors of one registry.
func (m *Masters) hosts(owner string, at location) docker.RegistryHosts {
	return func(string) (hosts []docker.RegistryHost, _ error) {
		for _, addr := range at.masters {
			hosts = append(hosts, docker.RegistryHost{
				Client: &http.Client{Transport: m.transport}, Scheme: m.scheme, Host: addr, Path: uploads.AgentPath,
				Capabilities: docker.HostCapabilityPull | docker.HostCapabilityResolve,
				Header:       http.Header{uploads.OwnerHeader: {uploads.OwnerValue(owner)}},
			})
		}
		return hosts, nil
	}
}

// readAttempts limits the downloads of one ReadBundle.
const readAttempts = 4

// ReadBundle calls read with the archive of an owner's bundle. If the download fails or does not match its digest,
// it calls read again, which must then start over. The caller must not use what read has made unless
// ReadBundle succeeds.
//
// Errors: those of read; errs.NotFound, errs.Forbidden, errs.Exhausted, errs.Corrupt, errs.Unavailable.
func (m *Masters) ReadBundle(ctx context.Context, owner string, d digest.Digest, read func(io.Reader) error) error {
	path := "/" + uploads.BundleRepository + "/blobs/" + d.String()
	for attempt := 1; ; attempt++ {
		at, err := m.locate(ctx, owner, path)
		if err != nil {
			return err
		}
		err = m.download(ctx, at.masters[0], owner, path, d, read)
		if attempt == readAttempts || !errors.Is(err, errs.Unavailable) && !errors.Is(err, errs.Corrupt) {
			return err
		}
	}
}

func (m *Masters) download(ctx context.Context, addr, owner, path string, d digest.Digest, read func(io.Reader) error) error {
	ctx, guard := transfer.NewGuard(ctx, liveness.CallTimeout)
	defer guard.Stop()
	unavailable := func(err error) error { return fmt.Errorf("%s: %w", errs.Text(guard.Explain(err)), errs.Unavailable) }
	resp, err := m.request(ctx, http.MethodGet, addr, owner, path)
	if err != nil {
		return unavailable(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return unavailable(fmt.Errorf("master %s: %s", addr, resp.Status))
	}
	if resp.ContentLength > uploads.MaxBundleBytes {
		return fmt.Errorf("a bundle can have at most %d MiB: %w", uploads.MaxBundleBytes>>20, errs.Exhausted)
	}
	verifier := d.Verifier()
	body := io.TeeReader(io.LimitReader(guard.Reader(resp.Body), uploads.MaxBundleBytes), verifier)
	readErr := read(body)
	// Only the whole download shows whether an error of read is the fault of the archive.
	if _, err := io.Copy(io.Discard, body); err != nil {
		return unavailable(fmt.Errorf("master %s: %w", addr, err))
	}
	if !verifier.Verified() {
		return fmt.Errorf("the data from master %s does not match its digest: %w", addr, errs.Corrupt)
	}
	return readErr
}
