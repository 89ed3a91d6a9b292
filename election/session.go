package election

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"

	"mezzo/internal/errs"
)

// session is what this package needs of ZooKeeper. A call returns when a server has answered, or
// when none can be reached.
//
// Errors: errs.NotFound; errs.Exists; errs.Invalid for what is not permitted; errs.Unavailable if
// no server answered, and then the call may have had an effect.
type session interface {
	// children returns the names below path. With watch, changed is closed when they change, or
	// when the watch is lost.
	children(path string, watch bool) (names []string, changed <-chan struct{}, err error)
	// exists reports whether there is a znode at path. changed is closed when that changes.
	exists(path string) (found bool, changed <-chan struct{}, err error)
	read(path string) ([]byte, error)
	// prove succeeds if a majority of the servers confirms that there is a znode at path. A read
	// does not prove that: a server that has lost the others still answers it for a while.
	prove(path string) error
	// create creates a znode and returns its path. With member, the znode is ephemeral, and
	// ZooKeeper appends a number to its name.
	create(path string, data []byte, member bool) (made string, err error)
	// lease returns how long the session certainly lives, counted from the call of a prove that
	// succeeded.
	lease() time.Duration
	// expired is closed when the servers have ended the session.
	expired() <-chan struct{}
	// close ends the session and removes its ephemeral znodes, if a server can be reached within a
	// few seconds.
	close()
}

// library implements session with go-zookeeper. That library begins a new session by itself when
// the servers have ended the old one, so expired must be checked.
type library struct {
	conn    *zk.Conn
	of      ensemble
	acl     []zk.ACL      // permissions of the znodes that it creates
	timeout atomic.Int64  // session timeout that the server has granted, in nanoseconds
	over    chan struct{} // closed when the servers have ended the first session
	expire  sync.Once     // closes over

	mu      sync.Mutex // guards the following fields
	authed  bool       // the server knows the user
	link    net.Conn   // the last connection; nil before the first one
	problem error      // why the last dial failed; nil if it succeeded
}

// connect begins a session and returns at once.
func connect(e ensemble, cfg Config) session {
	l := &library{of: e, acl: zk.WorldACL(zk.PermAll), over: make(chan struct{})}
	if e.auth != "" {
		l.acl = append(zk.AuthACL(zk.PermAll), zk.WorldACL(zk.PermRead)...)
	}
	l.timeout.Store(int64(cfg.SessionTimeout))
	dial := func(network, addr string, timeout time.Duration) (net.Conn, error) {
		c, err := net.DialTimeout(network, addr, timeout)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.problem = err; err != nil {
			return nil, err
		}
		l.link = newFrames(c, cfg.SessionTimeout/3, func(d time.Duration) { l.timeout.Store(int64(d)) })
		return l.link, nil
	}
	conn, _, err := zk.Connect(e.servers, cfg.SessionTimeout, zk.WithDialer(dial), zk.WithHostProvider(&hosts{}),
		zk.WithLogger(quiet{cfg.Log}), zk.WithMaxBufferSize(maxFrame), zk.WithEventCallback(func(ev zk.Event) {
			if ev.State == zk.StateExpired {
				l.expire.Do(func() { close(l.over) })
			}
		}))
	if err != nil {
		panic(err) // no servers, or hosts refused them
	}
	l.conn = conn
	return l
}

// quiet writes the library's log at debug level.
type quiet struct{ log *slog.Logger }

// Printf implements zk.Logger.
func (q quiet) Printf(format string, args ...any) {
	q.log.Debug("zookeeper client", "says", fmt.Sprintf(format, args...))
}

// ready logs in before the first request, if there are credentials.
func (l *library) ready() error {
	l.mu.Lock()
	authed := l.authed || l.of.auth == ""
	l.mu.Unlock()
	if authed {
		return nil
	}
	if err := l.conn.AddAuth("digest", []byte(l.of.auth)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.authed = true
	return nil
}

func (l *library) children(path string, watch bool) (names []string, changed <-chan struct{}, err error) {
	if err = l.ready(); err == nil && watch {
		var events <-chan zk.Event
		names, _, events, err = l.conn.ChildrenW(path)
		changed = signal(events)
	} else if err == nil {
		names, _, err = l.conn.Children(path)
	}
	return names, changed, l.wrap("list", path, err)
}

func (l *library) exists(path string) (found bool, changed <-chan struct{}, err error) {
	if err = l.ready(); err == nil {
		var events <-chan zk.Event
		found, _, events, err = l.conn.ExistsW(path)
		changed = signal(events)
	}
	return found, changed, l.wrap("look for", path, err)
}

// signal returns a channel that is closed at the first event. The library always sends one, also
// when a watch is lost.
func signal(events <-chan zk.Event) <-chan struct{} {
	if events == nil {
		return nil
	}
	c := make(chan struct{})
	go func() {
		<-events
		close(c)
	}()
	return c
}

func (l *library) read(path string) (data []byte, err error) {
	if err = l.ready(); err == nil {
		data, _, err = l.conn.Get(path)
	}
	return data, l.wrap("read", path, err)
}

// prove sends a transaction that changes nothing, so that it wakes no watcher.
func (l *library) prove(path string) (err error) {
	if err = l.ready(); err == nil {
		_, err = l.conn.Multi(&zk.CheckVersionRequest{Path: path, Version: -1})
	}
	return l.wrap("prove", path, err)
}

func (l *library) create(path string, data []byte, member bool) (made string, err error) {
	flags := int32(zk.FlagPersistent)
	if member {
		flags = zk.FlagEphemeralSequential
	}
	if err = l.ready(); err == nil {
		made, err = l.conn.Create(path, data, flags, l.acl)
	}
	return made, l.wrap("create", path, err)
}

// wrap adds the class to an error of the library, and the reason if no server can be reached.
func (l *library) wrap(what, path string, err error) error {
	if err == nil {
		return nil
	}
	class := errs.Unavailable
	switch {
	case errors.Is(err, zk.ErrNoNode):
		class = errs.NotFound
	case errors.Is(err, zk.ErrNodeExists):
		class = errs.Exists
	case errors.Is(err, zk.ErrNoAuth), errors.Is(err, zk.ErrInvalidACL), errors.Is(err, zk.ErrAuthFailed):
		class = errs.Invalid
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(class, errs.Unavailable) && l.problem != nil {
		return fmt.Errorf("%s %s: no ZooKeeper answers at %s: %w: %w",
			what, path, strings.Join(l.of.servers, ","), l.problem, class)
	}
	return fmt.Errorf("%s %s: %w: %w", what, path, err, class)
}

// lease returns two thirds of the session timeout. The leading server hears of a client of another
// server up to half a tick late, which is a quarter of the shortest possible timeout. The rest is
// for clocks that run at different speeds.
func (l *library) lease() time.Duration { return time.Duration(l.timeout.Load()) / 3 * 2 }

func (l *library) expired() <-chan struct{} { return l.over }

func (l *library) close() {
	l.conn.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.link != nil {
		_ = l.link.Close() // otherwise the library's reader waits until its own deadline
	}
}
