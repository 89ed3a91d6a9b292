package shim

import (
	"context"
	"net"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/containerd/ttrpc"
)

const (
	// briefRun is the longest life of a container that is probably one of a series, such as the elements of an array.
	briefRun = time.Second
	// settleTime is how long nothing must happen before a shim returns its free memory, or stops waiting for the rest of a series.
	settleTime = 2 * time.Second
)

// isBrief reports whether a container that was created at this time has ended soon, and not by a signal.
func isBrief(created time.Time, first *child) bool {
	return first.at.Sub(created) < briefRun && first.code < 128
}

// awaitEnd returns once it has removed the shim's group, or with the error from failed.
//
// An empty shim ends as soon as containerd has closed its last connection, and so has read all answers. The exception is a shared shim
// whose last container was brief: to start a shim for each container of a series would add half to their cost.
//
// The wait of settleTime also covers the ends for which the shim gets no event: the agent removes a member that has never reached the
// shim, or a caller keeps its connection.
func (s *service) awaitEnd(failed <-chan error) error {
	isShared := !strings.HasPrefix(filepath.Base(s.host.group), ownPrefix)
	for settled := time.NewTimer(settleTime); ; {
		select {
		case err := <-failed:
			return err
		case <-s.changed:
			settled.Reset(settleTime)
		case <-s.host.released:
			awaitsSeries := isShared && s.lastWasBrief.Load()
			if !awaitsSeries && s.host.connections.Load() == 0 && s.leaveGroup() {
				return nil
			}
		case <-settled.C:
			if s.anyRuns() {
				debug.FreeOSMemory() // the shim now sleeps until a container writes or exits
			} else if s.leaveGroup() {
				return nil
			} else {
				settled.Reset(settleTime) // the agent still has a container here, or a client has output to read
			}
		}
	}
}

// leaveGroup removes the shim's group unless the shim is still needed, and reports whether the group is gone.
func (s *service) leaveGroup() bool {
	return !s.anyRuns() && s.host.streams.Load() == 0 && removeGroup(s.host.group)
}

// noteRelease tells awaitEnd that a stream or a connection has ended.
func (h *host) noteRelease() {
	select {
	case h.released <- struct{}{}:
	default:
	}
}

// Handshake admits a connection of the shim's own user, and counts it until it is closed. It implements ttrpc.Handshaker.
func (h *host) Handshake(ctx context.Context, conn net.Conn) (net.Conn, any, error) {
	conn, credentials, err := ttrpc.UnixSocketRequireSameUser().Handshake(ctx, conn)
	if err != nil {
		return nil, nil, err
	}
	h.connections.Add(1)
	return countedConn{conn, sync.OnceFunc(func() {
		h.connections.Add(-1)
		h.noteRelease()
	})}, credentials, nil
}

// countedConn is a connection that calls closed after each Close.
type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
