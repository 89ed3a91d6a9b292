package repository

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kopia/kopia/repo/blob"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/wire/preface"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// peer is a repository on an agent. Package blobstore is the other side.
type peer struct {
	url    *url.URL
	ticket string
	client *http.Client

	isDefault bool // see Storage.MarkDefault
}

// MarkDefault makes all further uploads count as those of a snapshot that no user has asked for. An agent then applies its budget.
// Call it before the first request.
func (s *Storage) MarkDefault() {
	if p, ok := s.server.(*peer); ok {
		p.isDefault = true
	}
}

// Excess returns how many bytes of the masters' backups exceed the budget of their agent. A bucket has no budget.
func (s *Storage) Excess(ctx context.Context) (bytes int64, err error) {
	if p, ok := s.server.(*peer); ok {
		err = p.call(ctx, httpcall.Request{}, "excess", "", &bytes)
	}
	return bytes, err
}

func newPeer(a volumes.PeerAccess, t *watchedTransport) (*peer, error) {
	u, err := url.Parse(a.URL)
	if err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || a.Ticket != "") {
		return nil, fmt.Errorf("%.300q is not the URL of a repository on an agent: %w", a.URL, errs.Invalid)
	}
	t.next = liveness.Transport(peerTLS(a))
	t.next.MaxIdleConnsPerHost = 16
	return &peer{url: u, ticket: a.Ticket, client: httpcall.Direct(t)}, nil
}

var errOtherMachine = errors.New("another machine answers at its address")

// peerTLS returns a configuration that accepts only the machine that the masters have named. The client has no certificate.
func peerTLS(a volumes.PeerAccess) *tls.Config {
	roots := x509.NewCertPool()
	for _, root := range discovery.ParseRoots(a.Roots) { // without any, no server is accepted
		roots.AddCert(discovery.Undated(root))
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: preface.ClusterProtocols(),
		InsecureSkipVerify: true, // VerifyConnection verifies the chain, and the machine instead of the host name
		VerifyConnection: func(s tls.ConnectionState) error {
			m, err := authority.VerifyServer(s, roots, authority.Agent)
			if err != nil {
				return fmt.Errorf("%w: %w", errOtherMachine, err)
			}
			if !slices.Contains(a.Machines, m.ID) {
				return fmt.Errorf("%w: %s", errOtherMachine, m)
			}
			return nil
		},
	}
}

func (p *peer) String() string { return "the repository on agent " + p.url.Host }

// isForMove reports whether the repository exists only while a volume moves to its agent.
func (p *peer) isForMove() bool {
	return strings.HasPrefix(p.url.Path, api.BlobsAt+"/"+string(api.Moves)+"/")
}

func (p *peer) broken(cause error) *Error {
	return unreachable(p, cause, "an admin can check with `mezzo doctor` that this agent runs, and that other agents can reach its port")
}

// send makes a request with one parameter. The caller must close the answer.
func (p *peer) send(ctx context.Context, r httpcall.Request, parameter, value string) (io.ReadCloser, error) {
	r.Path, r.Query = p.url.Path, url.Values{parameter: {value}}
	if r.Header == nil {
		r.Header = http.Header{}
	}
	r.Header.Set(api.TicketHeader, p.ticket)
	if p.isDefault {
		r.Header.Set(api.DefaultHeader, "true")
	}
	resp, err := httpcall.Send(ctx, p.client, p.url.Scheme+"://"+p.url.Host, r)
	switch status := httpcall.StatusOf(err); {
	case err == nil:
		return resp.Body, nil
	case status == 0 || errors.Is(err, errs.Unavailable):
		return nil, p.broken(err)
	case errors.Is(err, errs.NotFound) && r.Method == "" && parameter != "prefix":
		return nil, blob.ErrBlobNotFound
	case status == http.StatusRequestedRangeNotSatisfiable:
		return nil, blob.ErrInvalidRange
	case errors.Is(err, errs.Exhausted) && p.isForMove():
		return nil, failure(volumes.Full, "the target agent %s is full: %.500v; free some space there, or choose another target",
			p.url.Host, err)
	case errors.Is(err, errs.Exhausted) && p.isDefault:
		return nil, failure(volumes.Full, "agent %s has no spare disk space for the snapshot: %.500v; "+
			"an admin can add a machine or disk space, or use S3 (`mezzo admin repository set`)", p.url.Host, err)
	case errors.Is(err, errs.Exhausted):
		return nil, failure(volumes.Full, "%s is full: %.500v; keep fewer snapshots, "+
			"or ask an admin to free disk space there or to use S3 (`mezzo admin repository set`)",
			p, err)
	}
	return nil, failure(volumes.Other, "%s has refused a request: %.500v", p, err)
}

// call is like send, and decodes the answer unless answer is nil.
func (p *peer) call(ctx context.Context, r httpcall.Request, parameter, value string, answer any) error {
	body, err := p.send(ctx, r, parameter, value)
	if err != nil {
		return err
	}
	defer body.Close()
	if answer == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(body, 64<<20)).Decode(answer); err != nil {
		return p.broken(err)
	}
	return nil
}

func (p *peer) get(ctx context.Context, id string, offset, length int64) (io.ReadCloser, error) {
	header := http.Header{}
	if length > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	}
	return p.send(ctx, httpcall.Request{Header: header}, "blob", id)
}

func (p *peer) stat(ctx context.Context, id string) (b api.Blob, err error) {
	err = p.call(ctx, httpcall.Request{}, "stat", id, &b)
	return b, err
}

func (p *peer) list(ctx context.Context, prefix string) (all []api.Blob, err error) {
	err = p.call(ctx, httpcall.Request{}, "prefix", prefix, &all)
	return all, err
}

func (p *peer) index(ctx context.Context) (names []string, err error) {
	err = p.call(ctx, httpcall.Request{}, "prefix", "", &names)
	return names, err
}

func (p *peer) put(ctx context.Context, id string, content io.Reader, size int64) error {
	return p.call(ctx, httpcall.Request{Method: http.MethodPut, Stream: content, Size: max(size, 0)}, "blob", id, nil)
}

func (p *peer) remove(ctx context.Context, id string) error {
	return p.call(ctx, httpcall.Request{Method: http.MethodDelete}, "blob", id, nil)
}

func (p *peer) erase(ctx context.Context) error {
	return p.call(ctx, httpcall.Request{Method: http.MethodDelete}, "all", "true", nil)
}
