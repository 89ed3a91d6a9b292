package scheduler

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/client"
	"mezzo/api/codec"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/election"
	"mezzo/internal/errs"
	"mezzo/internal/pause"
)

// Config describes a framework and how it reaches the master. Master and Framework
// are required; everything else has a default, named in its comment.
type Config struct {
	Master election.Detector // finds the leading master: see election.Parse
	// Framework describes the framework. If its Id is set, Run takes over the existing
	// framework with that ID.
	Framework *v1.FrameworkInfo

	SuppressedRoles  []string               // roles that receive no offers at first; default: none
	OfferConstraints *wire.OfferConstraints // which agents to receive offers from; default: all

	// ExplicitAcknowledge disables automatic acknowledgements, so the framework must call
	// Acknowledge for each update. By default, the client does so after Handler.Update returns.
	ExplicitAcknowledge bool

	// Credential is the principal and the secret with which the framework logs in; default: none.
	Credential *v1.Credential
	// TLS makes the client use TLS, see TLSFromEnv; default: plain HTTP, which clusters that
	// require logins accept only from some networks.
	TLS *tls.Config

	Codec codec.Codec  // encoding on the wire; default: protobuf
	HTTP  *http.Client // must not be combined with Credential or TLS; default: built from those two
	Log   *slog.Logger // default: no log

	CallTimeout time.Duration // how long an answer to a call may take; default: 15s
	MinBackoff  time.Duration // initial backoff before resubscribing; it doubles each time; default: 250ms
	MaxBackoff  time.Duration // maximum backoff; default: 15s
}

// TLSFromEnv returns the value for Config.TLS that Mesos's environment variables describe, such as
// LIBPROCESS_SSL_ENABLED and LIBPROCESS_SSL_CA_FILE. It is nil if they don't enable TLS.
//
// Errors: errs.Invalid, naming the variable.
func TLSFromEnv() (*tls.Config, error) { return client.TLSFromEnv(os.Getenv) }

// setDefaults fills in what the caller left out.
func (c *Config) setDefaults() {
	if c.Codec == nil {
		c.Codec = codec.Protobuf
	}
	if c.HTTP == nil {
		c.HTTP = client.NewHTTP(c.TLS, c.Credential)
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.CallTimeout == 0 {
		c.CallTimeout = 15 * time.Second
	}
	if c.MinBackoff == 0 {
		c.MinBackoff = 250 * time.Millisecond
	}
	if c.MaxBackoff == 0 {
		c.MaxBackoff = 15 * time.Second
	}
}

// Client connects one framework to the master.
//
// Concurrency: calls to Run must not overlap. All other methods may be called by any
// goroutine.
type Client struct {
	cfg        Config
	log        *slog.Logger
	subscriber *client.Server // sends SUBSCRIBE; follows redirects to the leader
	caller     *client.Server // sends other calls; no redirects, because they must reach the stream's master

	mu          sync.Mutex              // protects the fields below
	stop        context.CancelCauseFunc // ends Run; nil before Run
	tearingDown bool                    // a Teardown is under way or has succeeded
	id          *v1.FrameworkID         // nil until the first SUBSCRIBED, unless Config names it
	subscribe   *wire.Call_Subscribe    // the next SUBSCRIBE, without the framework's ID
	stream      *stream                 // nil while there is no subscription
}

// New returns a Client that is not subscribed yet. Run subscribes it.
//
// Errors: errs.Invalid if Master or Framework is missing, or if HTTP would override Credential or TLS.
func New(cfg Config) (*Client, error) {
	if cfg.Master == nil {
		return nil, fmt.Errorf("scheduler: Config.Master is missing: %w", errs.Invalid)
	}
	if cfg.Framework == nil {
		return nil, fmt.Errorf("scheduler: Config.Framework is missing: %w", errs.Invalid)
	}
	if cfg.HTTP != nil && (cfg.Credential != nil || cfg.TLS != nil) {
		return nil, fmt.Errorf("scheduler: Config.HTTP can't be combined with Credential or TLS: %w", errs.Invalid)
	}
	cfg.setDefaults()
	subscriber := client.Server{
		Name: "master", HTTP: cfg.HTTP, Codec: cfg.Codec, Timeout: cfg.CallTimeout,
		// A redirect that is not followed becomes ErrDisconnected: the master no longer leads.
		Classes: map[int]error{http.StatusTemporaryRedirect: ErrDisconnected},
	}
	// caller is a copy of subscriber whose HTTP client does not follow redirects.
	caller, noRedirects := subscriber, *cfg.HTTP
	noRedirects.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	caller.HTTP = &noRedirects
	return &Client{
		cfg:        cfg,
		log:        cfg.Log.With("component", "scheduler"),
		subscriber: &subscriber,
		caller:     &caller,
		id:         proto.CloneOf(cfg.Framework.GetId()),
		subscribe: &wire.Call_Subscribe{
			FrameworkInfo:    proto.CloneOf(cfg.Framework),
			SuppressedRoles:  cfg.SuppressedRoles,
			OfferConstraints: cfg.OfferConstraints,
		},
	}, nil
}

// FrameworkID returns the ID that the master gave the framework. It is nil before
// the first SUBSCRIBED event, unless Config.Framework has an ID.
func (c *Client) FrameworkID() *v1.FrameworkID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id
}

// Run keeps the framework subscribed and calls h for each event. It returns when
// ctx ends, Teardown succeeds, a function of h fails, or the master refuses the
// framework.
//
// Errors: nil after Teardown; the cause of ctx; *RefusedError; *FrameworkError; the
// error of h.
func (c *Client) Run(ctx context.Context, h Handler) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.mu.Lock()
	c.stop = cancel
	c.mu.Unlock()
	err := c.run(ctx, &h)
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	if errors.Is(err, errTornDown) { // the cause with which a successful Teardown cancels ctx
		return nil
	}
	return err
}

// run finds a master and subscribes, and retries with backoff after each ErrDisconnected.
func (c *Client) run(ctx context.Context, h *Handler) error {
	backoff, addr := client.NewBackoff(c.cfg.MinBackoff, c.cfg.MaxBackoff), ""
	for {
		// Detect takes the address that just failed, "" at first, and returns the next one to try.
		next, err := c.cfg.Master.Detect(ctx, addr)
		if err != nil {
			return fmt.Errorf("detect master: %w", err)
		}
		addr = next
		subscribed, err := c.runSession(ctx, addr, h)
		if !errors.Is(err, ErrDisconnected) || ctx.Err() != nil {
			return err
		}
		if !c.isTearingDown() {
			c.log.Warn("stream ended", "master", addr, "err", err)
			if err := invoke(ctx, h.Disconnected, err); err != nil {
				return err
			}
		}
		if subscribed {
			backoff.Reset()
		}
		wait := backoff.Next()
		if err := pause.For(ctx, wait); err != nil {
			return err
		}
		// A subscription during a Teardown would only receive an ERROR, so wait for the outcome. A
		// successful Teardown cancels ctx, and a failed one clears c.tearingDown.
		if err := pause.Until(ctx, wait, func() bool { return !c.isTearingDown() }); err != nil {
			return err
		}
	}
}

// isTearingDown reports whether a Teardown is under way or has succeeded. The master then closes
// the stream, which is not a failure.
func (c *Client) isTearingDown() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tearingDown
}
