package master

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"mezzo/internal/errs"
	"mezzo/master/admission"
)

// door decides when an agent that connects may register. All methods are safe for
// concurrent use.
//
// An agent passes it before anything else is done for its connection. While it waits it
// costs a socket and a goroutine that sleeps:
//
//	no master leads yet        → it waits until one does
//	this master leads          → it waits in line until few others register (package admission)
//	another master leads       → it is refused at once, with the address of the leader
type door struct {
	// otherLeader returns the address of the master that leads, or "" if it is this one.
	// It blocks until that is certain.
	otherLeader func(context.Context) (addr string, err error)
	lookups     singleflight.Group // lets all agents that wait share one call of otherLeader
	refusals    chan struct{}      // holds one token for each agent that is being refused
	timeout     time.Duration      // registerTimeout, except in tests

	mu    sync.Mutex
	line  *admission.Line
	last  admission.ID                   // the newest ID
	turns map[admission.ID]chan struct{} // one for each agent in line; closed when it may register
}

const (
	// maxWait bounds the whole wait of an agent: its gRPC client closes a connection on
	// which nothing arrives for 20 s.
	maxWait = 18 * time.Second
	// lookupTimeout bounds the wait for a leader. Then the agent tries another master: this
	// one may be cut off from the others.
	lookupTimeout = 5 * time.Second
	// registerTimeout is how long an agent may register before the next one in line begins.
	registerTimeout = 3 * time.Second
	// maxRefusals is how many agents are refused at the same time.
	maxRefusals = 64
)

const crowded = "too many agents are registering"

func newDoor(otherLeader func(context.Context) (string, error)) *door {
	return &door{
		otherLeader: otherLeader, refusals: make(chan struct{}, maxRefusals), timeout: registerTimeout,
		line: admission.New(admission.Config{}), turns: map[admission.ID]chan struct{}{},
	}
}

// enter returns once the agent may register, or must be refused with err. In both cases
// the caller calls leave, at least once, as soon as the agent is registered, refused or
// gone.
//
// Errors: a refusal; the cause of ctx.
func (d *door) enter(ctx context.Context) (leave func(), err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, maxWait, refusal{reason: crowded})
	defer cancel()
	leader, err := d.findLeader(ctx)
	if err == nil && leader != "" {
		err = refusal{reason: "this master does not lead", leader: leader}
	}
	if err == nil {
		if leave, err = d.queue(ctx); err == nil {
			return leave, nil
		}
	}
	select {
	case d.refusals <- struct{}{}:
		return sync.OnceFunc(func() { <-d.refusals }), err
	case <-ctx.Done():
		return func() {}, err
	}
}

// findLeader calls otherLeader, or waits for the call that another agent made.
func (d *door) findLeader(ctx context.Context) (addr string, err error) {
	lookup := d.lookups.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookupTimeout)
		defer cancel()
		return d.otherLeader(ctx)
	})
	select {
	case found := <-lookup:
		if found.Err != nil {
			return "", refusal{reason: "no master leads: " + errs.Text(found.Err)}
		}
		return found.Val.(string), nil
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// queue returns when the agent's turn to register has come.
func (d *door) queue(ctx context.Context) (leave func(), err error) {
	d.mu.Lock()
	d.last++
	id := d.last
	now, comeBack := d.line.Arrive(time.Now(), id)
	var turn chan struct{}
	if !now && comeBack == 0 {
		turn = make(chan struct{})
		d.turns[id] = turn
	}
	d.mu.Unlock()
	if comeBack > 0 {
		return nil, refusal{reason: crowded, comeBack: comeBack}
	}
	if turn != nil {
		select {
		case <-turn:
		case <-ctx.Done():
			d.giveUp(id)
			return nil, d.late(context.Cause(ctx))
		}
	}
	done := sync.OnceFunc(func() { d.done(id) })
	timeout := time.AfterFunc(d.timeout, done)
	return sync.OnceFunc(func() { timeout.Stop(); done() }), nil
}

// late adds the time to come back to the refusal of an agent whose turn did not come.
func (d *door) late(err error) error {
	if r := (refusal{}); errors.As(err, &r) {
		d.mu.Lock()
		defer d.mu.Unlock()
		r.comeBack = d.line.SendAway(time.Now())
		return r
	}
	return err
}

// done lets the next agent in line register.
func (d *door) done(id admission.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if next, ok := d.line.Done(time.Now(), id); ok {
		close(d.turns[next])
		delete(d.turns, next)
	}
}

// giveUp removes an agent from the line. Its turn may have come at the same moment.
func (d *door) giveUp(id admission.ID) {
	d.mu.Lock()
	_, waits := d.turns[id]
	if waits {
		delete(d.turns, id)
		d.line.Leave(id)
	}
	d.mu.Unlock()
	if !waits {
		d.done(id)
	}
}

// refusal tells an agent why it can't register now, and what to do instead. With neither
// leader nor comeBack it tries the next master of its list.
type refusal struct {
	reason   string
	leader   string        // address of the master that leads, if that is another one
	comeBack time.Duration // when to come back to this master
}

func (r refusal) Error() string {
	switch {
	case r.leader != "":
		return fmt.Sprintf("%s: go to %s", r.reason, r.leader)
	case r.comeBack > 0:
		return fmt.Sprintf("%s: come back in %v", r.reason, r.comeBack)
	}
	return r.reason
}

// GRPCStatus is what gRPC sends.
func (r refusal) GRPCStatus() *status.Status { return status.New(codes.Unavailable, r.reason) }

// pass is the remote address of a connection that went through the door. It carries the
// door's answer to the server, which knows nothing else of the connection.
type pass struct {
	net.Addr
	leave   func()
	refusal error // the agent must be refused
}

// passing is a connection with a pass.
type passing struct {
	net.Conn
	pass *pass
}

// RemoteAddr implements net.Conn. gRPC passes it on to the function that serves a stream.
func (c *passing) RemoteAddr() net.Addr { return c.pass }

// Close implements net.Conn.
func (c *passing) Close() error {
	c.pass.leave()
	return c.Conn.Close()
}

// admit is enter for a stream. Most connections went through the door already.
func (d *door) admit(ctx context.Context) (leave func(), err error) {
	if from, ok := peer.FromContext(ctx); ok {
		if p, ok := from.Addr.(*pass); ok {
			return p.leave, p.refusal
		}
	}
	return d.enter(ctx)
}
