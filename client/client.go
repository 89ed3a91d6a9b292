package client

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"mezzo/api/mezzo/teams"
	"mezzo/client/leader"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
)

// Config describes a cluster, and how to call it. Only Masters is required.
type Config struct {
	// Masters lists the masters: Addresses, or an election.Detector.
	Masters leader.Detector
	// Announced means that ZooKeeper names the masters. The client then waits for a successor if they all refuse
	// connections, instead of failing at once.
	Announced bool
	// HTTP adds TLS and the login; see mesoshttp.NewHTTP and login.Transport. The client uses only its Transport.
	// The default is plain HTTP without a login.
	HTTP *http.Client
	// Team returns the team that requests are about. If it is nil or returns "", the masters pick the caller's default team.
	Team func() string
	// AlwaysRelay sends the requests for agents through the leader, without trying the agent first. Archives of volumes go directly.
	AlwaysRelay bool
	// LeaderTimeout is how long a request waits for a leader; 0 means DefaultLeaderTimeout.
	LeaderTimeout time.Duration
	// Waiting is called every few seconds while a request waits for a leader for longer than usual.
	Waiting func(why error)
	// Advise returns the error that the caller gets for a failed request to the leader, so that a program can add what its
	// user should do. The result should wrap its argument.
	Advise func(error) error
}

// Addresses is a fixed list of masters, each "host:port". It must not be empty.
type Addresses []string

// Detect returns the master after previous, wrapping around.
func (a Addresses) Detect(ctx context.Context, previous string) (string, error) {
	return a[(slices.Index(a, previous)+1)%len(a)], ctx.Err()
}

// Client calls one cluster. It is safe for concurrent use.
type Client struct {
	cfg    Config
	http   *http.Client   // cfg.HTTP, with the headers
	finder *leader.Finder // shared by the copies of a client
	only   string         // the one server that gets all requests; "" means the leader
}

// New returns a client. It connects with the first request.
func New(cfg Config) *Client {
	cfg.LeaderTimeout = cmp.Or(cfg.LeaderTimeout, DefaultLeaderTimeout)
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Transport: liveness.Transport(nil)}
	}
	hc := &http.Client{Transport: withHeaders{cfg}}
	return &Client{cfg: cfg, http: hc, finder: &leader.Finder{Masters: cfg.Masters, HTTP: hc, Path: operatorPath, Backoff: electionBackoff}}
}

// At returns a client that sends each request once, to the master at addr. A follower redirects most requests to the leader.
func (c *Client) At(addr string) *Client {
	at := *c
	at.only = addr
	return &at
}

// Quiet returns a client that does not call Config.Waiting, for callers that report outages themselves.
func (c *Client) Quiet() *Client {
	quiet := *c
	quiet.cfg.Waiting = nil
	return &quiet
}

// HTTP returns the HTTP client through which c sends, with its login and headers.
func (c *Client) HTTP() *http.Client { return c.http }

// withHeaders is the transport that every request of a client passes, to masters and to agents.
type withHeaders struct{ cfg Config }

func (t withHeaders) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context()) // a RoundTripper must not modify the caller's request
	if t.cfg.Team != nil && t.cfg.Team() != "" {
		r.Header.Set(teams.Header, t.cfg.Team())
	}
	return t.cfg.HTTP.Transport.RoundTrip(r)
}

func (t withHeaders) CloseIdleConnections() { t.cfg.HTTP.CloseIdleConnections() }

// Request describes a request: its path, its body, and whether it may be repeated.
type Request = httpcall.Request

// Do sends r to the leader, and decodes the JSON of the answer into answer, unless that is nil.
func (c *Client) Do(ctx context.Context, r Request, answer any) error {
	return c.WithLeader(ctx, r.MayRepeat(), func(ctx context.Context, addr string) error {
		return c.daemon(addr).Do(ctx, r, answer)
	})
}

// Read sends r to the leader, and returns the body of the answer.
func (c *Client) Read(ctx context.Context, r Request) (body []byte, err error) {
	err = c.WithLeader(ctx, r.MayRepeat(), func(ctx context.Context, addr string) (err error) {
		body, _, err = c.daemon(addr).Read(ctx, r)
		return err
	})
	return body, err
}

// Open sends r to the leader, and returns the answer as soon as it begins. Only ctx limits the time for its body, which
// the caller must close.
func (c *Client) Open(ctx context.Context, r Request) (resp *http.Response, err error) {
	err = c.WithLeader(ctx, r.MayRepeat(), func(opening context.Context, addr string) (err error) {
		// The stream keeps the values of the context of this attempt, and outlives its deadline.
		streaming, cancel := context.WithCancelCause(context.WithoutCancel(opening))
		defer context.AfterFunc(opening, func() { cancel(context.Cause(opening)) })()
		if resp, err = httpcall.Send(streaming, c.http, "http://"+addr, r); err != nil {
			cancel(nil)
			return err
		}
		stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
		resp.Body = &streamBody{resp.Body, func() {
			stop()
			cancel(nil)
		}}
		return nil
	})
	return resp, err
}

// streamBody is the body of an answer that releases its context when it is closed.
type streamBody struct {
	io.ReadCloser
	release func()
}

func (b *streamBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}

// fetch returns the decoded answer of the leader to r.
func fetch[T any](ctx context.Context, c *Client, r Request) (*T, error) {
	answer := new(T)
	if err := c.Do(ctx, r, answer); err != nil {
		return nil, err
	}
	return answer, nil
}
