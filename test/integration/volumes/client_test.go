package volumes

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"mezzo/internal/pause"
	"mezzo/test/harness/netns"
)

// server is a program that keeps rows on a volume, behind a published port.
type server struct {
	process string // matches the command line of its main process
	// insert returns nil once the row is on disk. Both functions use the published port of the machine with that address.
	insert func(ctx context.Context, ip, row string) error
	rows   func(ctx context.Context, ip string) ([]string, error)
}

// client inserts rows into a server all the time, and remembers those that the server has acknowledged.
type client struct {
	*site
	server server

	mu        sync.Mutex // guards committed
	committed []commit   // in order
}

type commit struct {
	row string
	at  time.Time
}

// startClient returns once the server has committed some rows.
func (s *site) startClient(of server) *client {
	s.t.Helper()
	c := &client{site: s, server: of}
	var addresses []string
	for _, h := range s.Agents {
		addresses = append(addresses, h.IP)
	}
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	running.Go(func() { c.insertRows(s.t.Context(), addresses) })
	c.awaitCommits()
	return c
}

// insertRows goes on to the next machine after each failure.
func (c *client) insertRows(ctx context.Context, addresses []string) {
	for n, failures := 1, 0; pause.For(ctx, 50*time.Millisecond) == nil; n++ {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second<<(failures%3))
		err := c.server.insert(attempt, addresses[failures%len(addresses)], strconv.Itoa(n))
		cancel()
		if err != nil {
			failures++
			continue
		}
		c.mu.Lock()
		c.committed = append(c.committed, commit{strconv.Itoa(n), time.Now()})
		c.mu.Unlock()
	}
}

// acknowledged returns the commits so far.
func (c *client) acknowledged() []commit {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.committed)
}

// awaitCommits waits until the server has committed further rows.
func (c *client) awaitCommits() {
	c.t.Helper()
	want := len(c.acknowledged()) + 5
	c.Until("more rows are committed", func() bool { return len(c.acknowledged()) >= want })
}

// home returns the machine on which the server runs.
func (c *client) home() *netns.Host {
	c.t.Helper()
	var on []*netns.Host
	c.Until("the server runs", func() bool {
		on = c.wantOneServer()
		return len(on) > 0
	})
	return on[len(on)-1]
}

// wantOneServer fails the test if the server runs twice, and returns the machines on which it has seen it.
func (c *client) wantOneServer() []*netns.Host {
	c.t.Helper()
	on := c.running(c.server.process)
	// The first may have ended before the second began, so look again.
	if len(on) > 1 && on[0].Processes(c.server.process) != "" {
		c.t.Fatalf("the server runs on %v", on)
	}
	return on
}

// stored returns the rows that the server has now.
func (c *client) stored() map[string]bool {
	c.t.Helper()
	var rows []string
	c.Until("the server answers", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		var err error
		rows, err = c.server.rows(ctx, c.home().IP)
		return err == nil
	})
	has := map[string]bool{}
	for _, row := range rows {
		has[row] = true
	}
	return has
}

// keepsRows checks that the server takes new rows, and has all that it has acknowledged.
func (c *client) keepsRows(event string) {
	c.t.Helper()
	c.awaitCommits()
	c.hasRows(c.acknowledged(), event)
}

func (c *client) hasRows(want []commit, event string) {
	c.t.Helper()
	has := c.stored()
	for _, one := range want {
		if !has[one.row] {
			c.t.Fatalf("row %s, committed at %s, is lost after %s", one.row, one.at.Format(time.TimeOnly), event)
		}
	}
	c.Logf("all %d committed rows are there after %s", len(want), event)
}

// wentBack checks that the server has returned to a point in time that has at least the given commits. The client then
// forgets the rows that are gone, and reports whether there are any.
func (c *client) wentBack(atLeast []commit, event string) bool {
	c.t.Helper()
	c.awaitCommits()
	known := len(c.acknowledged())
	has := c.stored()
	for _, one := range atLeast {
		if !has[one.row] {
			c.t.Fatalf("row %s was committed before the snapshot, and is lost after %s", one.row, event)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	isGone := func(one commit) bool { return !has[one.row] }
	old := c.committed[:known]
	first := slices.IndexFunc(old, isGone)
	if first < 0 {
		return false
	}
	gone := slices.DeleteFunc(slices.Clone(old), func(one commit) bool { return !isGone(one) })
	if old[first+len(gone)-1] != gone[len(gone)-1] {
		c.t.Fatalf("the rows that are gone after %s are not those of one period: %v", event, gone)
	}
	c.committed = slices.Delete(c.committed, first, first+len(gone))
	c.Logf("%d rows that are newer than the snapshot are gone after %s", len(gone), event)
	return true
}

// longestGap returns the longest time without a commit since a time.
func (c *client) longestGap(since time.Time) (longest time.Duration) {
	for _, one := range c.acknowledged() {
		if one.at.After(since) {
			longest = max(longest, one.at.Sub(since))
			since = one.at
		}
	}
	return longest
}
