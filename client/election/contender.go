package election

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/pause"
)

// Contender lets masters elect a leader. A master contends, acts while its term lasts, and contends
// again:
//
//	for {
//		term, err := contender.Contend(ctx, info)
//		if err != nil {
//			return err // ctx has ended, or contending can never succeed
//		}
//		act(ctx, term.Context()) // must return when either context ends
//		term.Resign()
//	}
type Contender interface {
	// Contend registers this master as a candidate, described by info, and blocks until it is
	// elected. If ctx is canceled first, the candidacy is withdrawn. Once Contend has returned,
	// canceling ctx does not end the term, so that a leader that is shutting down can stop acting
	// before it resigns.
	//
	// Errors: ctx's cause; errs.Invalid if info or the permissions make it impossible to lead.
	Contend(ctx context.Context, info *v1.MasterInfo) (Term, error)
}

// Term is a period during which one master is guaranteed to be the only leader.
//
// Concurrency: all methods may be called by any goroutine.
type Term interface {
	// Context returns a context that ends with the term, before another master can be elected. Its
	// cause says why the term ended. It has the values of Contend's context.
	Context() context.Context
	// Until returns the time at which the term ends unless it is renewed. It advances while
	// ZooKeeper answers. Check it before an action that only the leader may do.
	Until() time.Time
	// Resign ends the term, so that another master can be elected at once instead of after a
	// timeout. It takes a few seconds at most. After the end of the term it does nothing.
	Resign()
}

// ZooKeeper elects a leader through ZooKeeper, in the same way as Mesos.
type ZooKeeper struct {
	ensemble ensemble // the ZooKeeper servers, and the path under which masters contend
	cfg      Config
	connect  func(ensemble, Config) session // opens a session; tests replace it
}

var _ Contender = (*ZooKeeper)(nil)

// NewZooKeeper returns a contender for the value of a --zk flag: zk://… or file:///path. It
// does not connect until a method is called.
//
// Errors: errs.Invalid, which names the wrong part and never contains a password.
func NewZooKeeper(flag string, cfg Config) (*ZooKeeper, error) {
	cfg.setDefaults()
	d, err := newDetector(flag, cfg) // only to parse the flag
	if err != nil {
		return nil, fmt.Errorf("zk %q: %w", Redact(flag), err)
	}
	w, ok := d.(*watcher)
	if !ok { // the flag is a list of masters, not a zk:// URL
		return nil, fmt.Errorf("zk %q: want zk://host:port/path: %w", Redact(flag), errs.Invalid)
	}
	return &ZooKeeper{ensemble: w.ensemble, cfg: cfg, connect: connect}, nil
}

// Detector returns a detector that finds the leader of the masters that contend here.
func (z *ZooKeeper) Detector() Detector { return newWatcher(z.ensemble, z.cfg) }

// Contend implements Contender. It creates a znode that contains info and waits until that znode has
// the lowest sequence number. If the attempt fails, it retries with a new session.
func (z *ZooKeeper) Contend(ctx context.Context, info *v1.MasterInfo) (Term, error) {
	body, err := encodeRecord(info)
	if err != nil {
		return nil, fmt.Errorf("contend: %w", err)
	}
	var last lastError
	for {
		t, err := z.contendOnce(ctx, body)
		switch {
		case err == nil:
			return t, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("contend at %v: %w", z.ensemble, context.Cause(ctx))
		case errors.Is(err, errs.Invalid):
			return nil, fmt.Errorf("contend at %v: %w", z.ensemble, err)
		}
		if last.differs(err) {
			z.cfg.Log.Warn("could not contend for leadership, trying again", "ensemble", z.ensemble.String(), "err", err)
		}
		_ = pause.For(ctx, retryAfter) // if ctx ends, the next attempt returns its cause
	}
}

// lastError remembers the text of an error, so that the same one is logged only once.
type lastError string

// differs remembers err, and reports whether its text differs from that of the previous error.
func (l *lastError) differs(err error) bool {
	before := *l
	*l = lastError(err.Error())
	return before != *l
}

// contendOnce runs one candidacy in a new session, with body as the content of its znode. It blocks
// until this master is elected or the candidacy fails.
func (z *ZooKeeper) contendOnce(ctx context.Context, body []byte) (*term, error) {
	s := z.connect(z.ensemble, z.cfg)
	// Session calls take no context, so closing the session is the only way to interrupt register.
	stopAfterFunc := context.AfterFunc(ctx, s.close)
	created, err := register(s, z.ensemble.path+"/"+contenderPrefix, body)
	if !stopAfterFunc() { // ctx was canceled, so the session is being closed
		err = context.Cause(ctx)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	_, name, _ := strings.Cut(created, z.ensemble.path+"/")
	z.cfg.Log.Info("contending", "ensemble", z.ensemble.String(), "znode", name)
	t := newTerm(context.WithoutCancel(ctx), s, z.cfg.Log, z.ensemble.path, name)
	go t.run()
	select {
	case <-t.elected:
		return t, nil
	case <-ctx.Done():
		t.end(context.Cause(ctx))
	case <-t.ctx.Done(): // the candidacy failed
	}
	<-t.closed // wait until run has closed the session
	return nil, context.Cause(t.ctx)
}

// register creates an ephemeral sequential znode whose path starts with prefix, and any missing
// parents. It returns the znode's full path.
func register(s session, prefix string, body []byte) (created string, err error) {
	created, err = s.create(prefix, body, true /* ephemeral */)
	if !errors.Is(err, errs.NotFound) {
		return created, err
	}
	if err := makePath(s, prefix[:strings.LastIndexByte(prefix, '/')]); err != nil {
		return "", err
	}
	return s.create(prefix, body, true)
}

// makePath creates a znode and its parents, if they do not exist.
func makePath(s session, path string) error {
	_, err := s.create(path, nil, false /* ephemeral */)
	if errors.Is(err, errs.NotFound) {
		if err := makePath(s, path[:strings.LastIndexByte(path, '/')]); err != nil {
			return err
		}
		_, err = s.create(path, nil, false)
	}
	if errors.Is(err, errs.Exists) {
		return nil
	}
	return err
}
