package client

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/failure"
	"mezzo/client/login"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/transfer"
)

// Daemon is one master or agent, for requests that are about that process. It sends each request once, and only the
// context limits its time.
type Daemon struct {
	Addr string       // "host:port"
	HTTP *http.Client // adds the login
	TLS  bool         // use https; it is not needed if the transport of HTTP switches to TLS itself
}

// Master returns the master at addr, whether it leads or not. Its redirects are not followed.
func (c *Client) Master(addr string) Daemon {
	return Daemon{Addr: addr, HTTP: httpcall.Direct(toMasters{c.http})}
}

// toMasters marks each request as meant for a master; see login.ToMaster.
type toMasters struct{ *http.Client }

func (t toMasters) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.Transport.RoundTrip(r.WithContext(login.ToMaster(r.Context())))
}

func (d Daemon) url() string {
	if d.TLS {
		return "https://" + d.Addr
	}
	return "http://" + d.Addr
}

// Do sends r, and decodes the JSON of the answer into answer, unless that is nil.
func (d Daemon) Do(ctx context.Context, r Request, answer any) error {
	return httpcall.Decode(ctx, d.HTTP, d.url(), r, answer)
}

// Read sends r, and returns the body and the header of the answer.
func (d Daemon) Read(ctx context.Context, r Request) ([]byte, http.Header, error) {
	return httpcall.Read(ctx, d.HTTP, d.url(), r)
}

// Download sends r, and passes the body of the answer to use. It may take any time as long as data keeps coming. If the
// daemon breaks off, the error has its reason. r must have no Header.
func (d Daemon) Download(ctx context.Context, r Request, use func(io.Reader) error) error {
	ctx, guard := transfer.NewGuard(ctx, liveness.StallTimeout)
	defer guard.Stop()
	r.Header = http.Header{"Te": {"trailers"}}
	resp, err := httpcall.Send(ctx, d.HTTP, d.url(), r)
	if err != nil {
		return guard.Explain(err)
	}
	defer resp.Body.Close()
	err = use(guard.Reader(resp.Body))
	if reason, _ := url.QueryUnescape(resp.Trailer.Get(backup.ErrorTrailer)); reason != "" {
		return failure.Failed.Errorf("%s", reason)
	}
	return guard.Explain(err)
}

// Download is Daemon.Download for the leader. It repeats r after a failure, but only until an answer begins.
func (c *Client) Download(ctx context.Context, r Request, use func(io.Reader) error) (result error) {
	err := c.WithLeader(ctx, r.MayRepeat(), func(_ context.Context, addr string) error { // that context has a short deadline
		began := false
		result = c.daemon(addr).Download(login.ToMaster(ctx), r, func(body io.Reader) error {
			began = true
			return use(body)
		})
		if began {
			return nil
		}
		return result
	})
	if err != nil {
		return err
	}
	return result
}

// daemon returns the master at addr, whose redirects are followed.
func (c *Client) daemon(addr string) Daemon { return Daemon{Addr: addr, HTTP: c.http} }

// WithTimeout returns the context for one request with a short answer, which ends after 30 seconds with a transient error.
func WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return httpcall.WithTimeout(ctx)
}
