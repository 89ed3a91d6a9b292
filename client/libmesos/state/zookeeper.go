package state

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"mezzo/client/election"
)

// maxZnodeBytes is the largest value that ZooKeeper accepts.
const maxZnodeBytes = 1 << 20

// ZooKeeperConfig configures a Store in ZooKeeper.
type ZooKeeperConfig struct {
	Servers string        // "host:port,…"
	Timeout time.Duration // the session timeout
	Znode   string        // the parent of the variables' znodes
	// Scheme and Credentials, if set, authenticate the session. The znodes that it creates are then
	// read-only for other users.
	Scheme      string
	Credentials []byte
	Log         *slog.Logger
}

// zooKeeper is a Store with one znode per variable. Two versions are involved. The variable's
// version is a UUID in the znode's data, which shows whether the caller's copy is stale. The znode's
// version is ZooKeeper's own counter, which detects another write between that comparison and the
// update.
type zooKeeper struct {
	conn zkConn
	root string
	acl  []zk.ACL
}

// zkConn is the part of *zk.Conn that zooKeeper uses. Tests replace it.
type zkConn interface {
	Get(path string) ([]byte, *zk.Stat, error)
	Children(path string) ([]string, *zk.Stat, error)
	Create(path string, data []byte, flags int32, acl []zk.ACL) (string, error)
	Set(path string, data []byte, version int32) (*zk.Stat, error)
	Delete(path string, version int32) error
	Close()
}

// NewZooKeeper returns a Store in ZooKeeper. It connects in the background, and again
// whenever the connection is lost.
func NewZooKeeper(cfg ZooKeeperConfig) (Store, error) {
	conn, _, err := zk.Connect(strings.Split(cfg.Servers, ","), max(cfg.Timeout, time.Second),
		zk.WithDialer(election.ZooKeeperDialer(max(cfg.Timeout, election.DefaultSessionTimeout))),
		zk.WithLogger(zkLog{cfg.Log}), zk.WithMaxBufferSize(4*maxZnodeBytes))
	if err != nil {
		return nil, fmt.Errorf("connect to ZooKeeper at %s: %w", cfg.Servers, err)
	}
	z := &zooKeeper{conn: conn, root: path.Join("/", cfg.Znode), acl: zk.WorldACL(zk.PermAll)}
	if cfg.Scheme != "" {
		z.acl = append(zk.AuthACL(zk.PermAll), zk.WorldACL(zk.PermRead)...)
		if err := conn.AddAuth(cfg.Scheme, cfg.Credentials); err != nil {
			conn.Close()
			return nil, fmt.Errorf("log in to ZooKeeper at %s: %w", cfg.Servers, err)
		}
	}
	return z, nil
}

// zkLog writes the ZooKeeper client's log at debug level.
type zkLog struct{ log *slog.Logger }

func (l zkLog) Printf(format string, args ...any) {
	l.log.Debug("ZooKeeper: " + fmt.Sprintf(format, args...))
}

func (z *zooKeeper) Close() error {
	z.conn.Close()
	return nil
}

func (z *zooKeeper) znode(name string) string { return path.Join(z.root, name) }

// retry calls f, and retries after connection and session errors until ctx is done. f must be
// idempotent, because a request may have taken effect although its answer was lost.
func retry(ctx context.Context, f func() error) error {
	for {
		err := f()
		switch {
		case errors.Is(err, zk.ErrConnectionClosed), errors.Is(err, zk.ErrSessionExpired),
			errors.Is(err, zk.ErrSessionMoved), errors.Is(err, zk.ErrNoServer):
			// Transient: retry below.
		default:
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// read returns the variable at a znode and the znode's version.
func (z *zooKeeper) read(name string) (entry, int32, error) {
	b, stat, err := z.conn.Get(z.znode(name))
	if err != nil {
		return entry{}, 0, err
	}
	e, err := unmarshal(b)
	if err != nil {
		return entry{}, 0, fmt.Errorf("%s: %w", z.znode(name), err)
	}
	return e, stat.Version, nil
}

func (z *zooKeeper) Fetch(ctx context.Context, name string) (v *Variable, err error) {
	err = retry(ctx, func() error {
		e, _, err := z.read(name)
		if errors.Is(err, zk.ErrNoNode) {
			e, err = entry{name: name}, nil
		}
		v = e.variable()
		return err
	})
	return v, err
}

// Store writes v and returns it with a new version. It returns nil, nil on a conflict, that is, if
// the variable was stored or expunged since v was fetched.
func (z *zooKeeper) Store(ctx context.Context, v *Variable) (stored *Variable, err error) {
	next := newEntry(v)
	b := next.marshal()
	if len(b) > maxZnodeBytes {
		return nil, fmt.Errorf("variable %s has %d bytes; ZooKeeper accepts %d: split it into several variables", v.Name, len(b), maxZnodeBytes)
	}
	err = retry(ctx, func() error {
		stored = nil // stays nil, with a nil error, on a version conflict
		current, version, err := z.read(v.Name)
		switch {
		case errors.Is(err, zk.ErrNoNode):
			if v.version != "" { // it existed when v was fetched
				return nil // it has been expunged since
			}
			if err = z.create(z.znode(v.Name), b); errors.Is(err, zk.ErrNodeExists) {
				return nil // another writer created it first
			}
		case err != nil:
			return err
		case string(current.uuid) == string(next.uuid): // stored by an earlier try, whose answer was lost
		case !current.hasVersionOf(v):
			return nil // v is stale
		default:
			if _, err = z.conn.Set(z.znode(v.Name), b, version); errors.Is(err, zk.ErrBadVersion) || errors.Is(err, zk.ErrNoNode) {
				return nil
			}
		}
		if err == nil {
			stored = next.variable()
		}
		return err
	})
	return stored, err
}

// create creates a znode and any missing parents.
func (z *zooKeeper) create(znode string, b []byte) error {
	_, err := z.conn.Create(znode, b, 0, z.acl)
	if !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	if err := z.create(path.Dir(znode), nil); err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return err
	}
	_, err = z.conn.Create(znode, b, 0, z.acl)
	return err
}

// Expunge deletes v. It returns false if another process stored or expunged the variable since v was
// fetched.
func (z *zooKeeper) Expunge(ctx context.Context, v *Variable) (expunged bool, err error) {
	tried := false // an attempt has sent Delete
	err = retry(ctx, func() error {
		current, version, err := z.read(v.Name)
		if errors.Is(err, zk.ErrNoNode) || err == nil && !current.hasVersionOf(v) {
			expunged = tried && errors.Is(err, zk.ErrNoNode) // expunged by an earlier try, whose answer was lost
			return nil
		}
		if err != nil {
			return err
		}
		tried = true
		err = z.conn.Delete(z.znode(v.Name), version)
		if errors.Is(err, zk.ErrBadVersion) || errors.Is(err, zk.ErrNoNode) {
			return nil
		}
		expunged = err == nil
		return err
	})
	return expunged, err
}

func (z *zooKeeper) Names(ctx context.Context) (names []string, err error) {
	err = retry(ctx, func() error {
		names, _, err = z.conn.Children(z.root)
		if errors.Is(err, zk.ErrNoNode) {
			return nil
		}
		return err
	})
	return names, err
}
