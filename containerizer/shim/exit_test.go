package shim

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/containerizer/shim/bootstrap"
)

// TestAwaitEnd checks, with a fake clock, what a shim waits for after the release of a connection or a stream.
func TestAwaitEnd(t *testing.T) {
	const forever = time.Hour
	for _, c := range []struct {
		what, group string
		prepare     func(*service)
		want        time.Duration
	}{
		{"an empty shim", "shared", func(*service) {}, 0},
		{"after a brief container", "shared", func(s *service) { s.lastWasBrief.Store(true) }, settleTime},
		{"after a brief container that had it alone", ownPrefix + "1", func(s *service) { s.lastWasBrief.Store(true) }, 0},
		{"with a connection", "shared", func(s *service) { s.host.connections.Add(1) }, settleTime},
		{"with a stream", "shared", func(s *service) { s.host.streams.Add(1) }, forever},
		{"with a member", "shared", func(s *service) { check(t, addMember(s.host.group, "c", false /* shimRuns */)) }, forever},
	} {
		group := filepath.Join(t.TempDir(), c.group)
		check(t, os.Mkdir(group, 0o700))
		synctest.Test(t, func(t *testing.T) {
			s := &service{host: &host{group: group, released: make(chan struct{}, 1)}}
			c.prepare(s)
			s.host.noteRelease()
			failed, began := make(chan error, 1), time.Now()
			time.AfterFunc(forever, func() { failed <- errors.New("it stays") })
			err := s.awaitEnd(failed)
			_, groupErr := os.Stat(group)
			same(t, c.what+": the wait, and whether the shim and its group stay",
				[]any{time.Since(began), err != nil, groupErr == nil}, []any{c.want, c.want == forever, c.want == forever})
		})
	}
}

func TestIsBrief(t *testing.T) {
	created := time.Unix(1, 0)
	after := func(d time.Duration, code uint32) bool {
		return isBrief(created, &child{at: created.Add(d), code: code})
	}
	same(t, "a short job, one that fails, one that is killed, and a long one",
		[]bool{after(0, 0), after(0, 1), after(0, 143), after(briefRun, 0)}, []bool{true, true, false, false})
}

// TestConnectionsAreCounted checks that a connection keeps a shim until its first Close, which wakes the shim.
func TestConnectionsAreCounted(t *testing.T) {
	r := newRig(t)
	h := &host{released: make(chan struct{}, 1)}
	listener := result(net.Listen("unix", r.host.group+bootstrap.SocketSuffix))
	defer listener.Close()
	client := result(net.Dial("unix", listener.Addr().String()))
	defer client.Close()
	conn, _, err := h.Handshake(t.Context(), result(listener.Accept()))
	check(t, err)
	state := func() []int { return []int{int(h.connections.Load()), len(h.released)} }
	same(t, "the connections and releases while it is open", state(), []int{1, 0})
	check(t, conn.Close())
	same(t, "a second Close fails", conn.Close() != nil, true)
	same(t, "the connections and releases afterwards", state(), []int{0, 1})
}
