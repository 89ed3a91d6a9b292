// Package remote lets any program keep variables in the masters' replicated log. A framework that
// stores its durable state there needs no database of its own.
//
//	c, err := remote.New(remote.Config{Masters: []string{"h1:5050", "h2:5050"}, Token: token})
//	v, err := c.Fetch(ctx, "frameworks/cron/jobs")
//	v, ok, err := c.Store(ctx, v.Mutate(value)) // not ok: the variable has changed since Fetch
//
// A token gives access only to variables whose names start with a certain prefix. The masters'
// --state_access flag assigns the prefixes to the tokens.
package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"mezzo/api/link"
	api "mezzo/api/replog"
	"mezzo/internal/errs"
	"mezzo/replog"
	"mezzo/replog/state"
)

// Config says where the masters are and how the program logs in.
type Config struct {
	Masters []string          // "host:port" of all masters
	Token   string            // gives access to some names; see the masters' --state_access
	Dial    []grpc.DialOption // options for connections; default: no encryption
}

// Client implements state.Store through the masters. All methods may be called by any goroutine.
// While no master leads, they wait and try again until ctx ends.
//
// Errors: errs.Invalid if the token gives no access to the name; replog.ErrDemoted from Store,
// Expunge and Commit if the leader was lost meanwhile. The change may or may not have been made
// then: fetch the variable and compare. Other errors are as for state.Term.
type Client struct {
	cfg Config

	mu     sync.Mutex                  // guards the following fields
	conns  map[string]*grpc.ClientConn // by address; at most maxConns
	leader string                      // address of the presumed leader; "" means try the next of Masters
	next   int                         // round-robin index into Masters, used when no leader is known
}

var _ state.Store = (*Client)(nil)

// New returns a client. It connects to the masters when a method is called.
func New(cfg Config) (*Client, error) {
	if len(cfg.Masters) == 0 || cfg.Token == "" {
		return nil, fmt.Errorf("create state client: Config.Masters or Config.Token is missing: %w", errs.Invalid)
	}
	if cfg.Dial == nil {
		cfg.Dial = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	return &Client{cfg: cfg, conns: map[string]*grpc.ClientConn{}}, nil
}

// Close closes all connections.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []error
	for _, conn := range c.conns {
		all = append(all, conn.Close())
	}
	clear(c.conns)
	return errors.Join(all...)
}

// maxConns limits the number of connections. A master can redirect the client to any address, so the
// number is otherwise unbounded.
const maxConns = 16

// connect returns a connection to the last known leader, or to the next master if none is known,
// and its address.
func (c *Client) connect() (api.StateClient, string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == "" {
		c.leader = c.cfg.Masters[c.next%len(c.cfg.Masters)]
		c.next++
	}
	conn := c.conns[c.leader]
	if conn == nil {
		if len(c.conns) >= maxConns {
			return nil, "", fmt.Errorf("too many master addresses: the limit is %d: %w", maxConns, errs.Invalid)
		}
		limits := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(api.MaxMessageBytes), grpc.MaxCallSendMsgSize(api.MaxMessageBytes))
		options := append([]grpc.DialOption{limits}, c.cfg.Dial...)
		var err error
		if conn, err = grpc.NewClient("passthrough:///"+c.leader, options...); err != nil {
			return nil, "", fmt.Errorf("reach master %q: %w: %w", c.leader, err, errs.Invalid)
		}
		c.conns[c.leader] = conn
	}
	return api.NewStateClient(conn), c.leader, nil
}

// redirect records that the master at addr is not the leader or is unreachable. leader is the
// address that it redirected to, or "".
func (c *Client) redirect(addr, leader string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == addr { // otherwise a concurrent call has already moved on
		c.leader = leader
	}
}

// retryAfter is the pause before another master is asked.
const retryAfter = 50 * time.Millisecond

// call runs rpc against one master after another until it reaches the leader. After a connection
// failure, only an idempotent request is repeated, because the leader may have received it.
func (c *Client) call(ctx context.Context, idempotent bool, rpc func(context.Context, api.StateClient, ...grpc.CallOption) error) error {
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+c.cfg.Token)
	for {
		client, addr, err := c.connect()
		if err != nil {
			return err
		}
		var trailer metadata.MD
		err = rpc(ctx, client, grpc.Trailer(&trailer))
		s := status.Convert(err)
		leader := ""
		if named := trailer.Get(link.LeaderTrailer); len(named) > 0 {
			leader = named[0]
		}
		switch code := s.Code(); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("master %s: %w", addr, context.Cause(ctx))
		case code == codes.FailedPrecondition: // not the leader
			c.redirect(addr, leader)
		case code == codes.Unavailable && idempotent:
			c.redirect(addr, "")
		case code == codes.Unavailable || code == codes.Aborted:
			// The connection failed, or the master stopped leading during the request (Aborted). Either
			// way, the request may have taken effect.
			c.redirect(addr, "")
			return fmt.Errorf("master %s: %s: %w", addr, s.Message(), replog.ErrDemoted)
		case code == codes.ResourceExhausted:
			return fmt.Errorf("master %s: %s: %w", addr, s.Message(), errs.Exhausted)
		default:
			return fmt.Errorf("master %s: %s: %w", addr, s.Message(), errs.Invalid)
		}
		select {
		case <-time.After(retryAfter):
		case <-ctx.Done():
			return fmt.Errorf("no master leads: %s: %w", s.Message(), context.Cause(ctx))
		}
	}
}

// Fetch implements state.Store.
func (c *Client) Fetch(ctx context.Context, name string) (state.Variable, error) {
	var v *api.Variable
	err := c.call(ctx, true, func(ctx context.Context, s api.StateClient, o ...grpc.CallOption) error {
		r, err := s.Fetch(ctx, &api.FetchRequest{Name: name}, o...)
		v = r.GetVariable()
		return err
	})
	if err != nil {
		return state.Variable{}, fmt.Errorf("fetch variable %q: %w", name, err)
	}
	return state.Restore(name, v.GetVersion(), v.GetValue()), nil
}

// Names implements state.Store.
func (c *Client) Names(ctx context.Context, prefix string) (names []string, err error) {
	err = c.call(ctx, true, func(ctx context.Context, s api.StateClient, o ...grpc.CallOption) error {
		r, err := s.Names(ctx, &api.NamesRequest{Prefix: prefix}, o...)
		names = r.GetNames()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list variables %q: %w", prefix, err)
	}
	return names, nil
}

// Store implements state.Store.
func (c *Client) Store(ctx context.Context, v state.Variable) (state.Variable, bool, error) {
	newest, ok, err := c.Commit(ctx, state.Txn{Put: []state.Variable{v}})
	if err != nil || len(newest) != 1 {
		return state.Variable{}, false, err
	}
	return newest[0], ok, nil
}

// Expunge implements state.Store.
func (c *Client) Expunge(ctx context.Context, v state.Variable) (bool, error) {
	_, ok, err := c.Commit(ctx, state.Txn{Delete: []state.Variable{v}})
	return ok, err
}

// Commit implements state.Store.
func (c *Client) Commit(ctx context.Context, t state.Txn) (newest []state.Variable, ok bool, err error) {
	request := &api.CommitRequest{Put: encode(t.Put), Delete: encode(t.Delete)}
	err = c.call(ctx, false, func(ctx context.Context, s api.StateClient, o ...grpc.CallOption) error {
		r, err := s.Commit(ctx, request, o...)
		ok = r.GetDone()
		for _, v := range r.GetNow() {
			newest = append(newest, state.Restore(v.GetName(), v.GetVersion(), v.GetValue()))
		}
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("commit %d changes: %w", len(t.Put)+len(t.Delete), err)
	}
	return newest, ok, nil
}

// encode converts variables to their protobuf form.
func encode(all []state.Variable) (out []*api.Variable) {
	for _, v := range all {
		out = append(out, &api.Variable{Name: v.Name(), Version: v.Version(), Value: v.Value()})
	}
	return out
}
