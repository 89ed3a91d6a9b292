package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/test/harness/netns"
)

// The kinds of events. All but byPort come from testdata/app. The comments give the Detail of a success.
const (
	byPort  = "port"   // a request from outside to a machine's published port: the replica that answered
	byName  = "name"   // a request of a machine's client to http://web: likewise
	commits = "rows"   // an insert of a machine's client, without a time limit: the row
	waits   = "waits"  // a client begins to wait for an answer that never comes: the replica, or "db"
	woken   = "woken"  // that connection has ended: the same, with the same Began
	serves  = "serves" // a replica lives, each second: its name, which begins with its version
	jobRuns = "job"    // the scheduled job has started: its task's ID
)

// event is something that a user or a part of the application has seen.
type event struct {
	Kind         string
	Began, Ended time.Time
	Failed       bool
	Detail       string // the error, if it has failed

	on *netns.Host // the machine whose task has seen it, or whose port was asked
}

// users collects what the application's users see. Each user makes four requests a second on new connections, and waits
// 2 s for each answer. Its methods are safe for concurrent use.
type users struct {
	address  string        // where the application sends its events
	machines []*netns.Host // all of the cluster

	mu     sync.Mutex
	events []event // in the order of their arrival
}

func startUsers(t *testing.T, machines []*netns.Host) *users {
	socket, err := net.ListenPacket("udp4", netns.ObserverIP+":0")
	check(t, err)
	u := &users{address: socket.LocalAddr().String(), machines: machines}
	background(t, func(ctx context.Context) {
		context.AfterFunc(ctx, func() { socket.Close() })
		u.collect(socket)
	})
	for _, h := range machines {
		repeat(t, 250*time.Millisecond, func(context.Context) { go u.askPort(h) })
	}
	return u
}

func (u *users) collect(socket net.PacketConn) {
	packet := make([]byte, 4096)
	for size, from, err := socket.ReadFrom(packet); err == nil; size, from, err = socket.ReadFrom(packet) {
		var e event
		i := slices.IndexFunc(u.machines, func(h *netns.Host) bool { return strings.HasPrefix(from.String(), h.IP+":") })
		if i >= 0 && json.Unmarshal(packet[:size], &e) == nil {
			e.on = u.machines[i]
			u.add(e)
		}
	}
}

func (u *users) askPort(h *netns.Host) {
	e := event{Kind: byPort, Began: time.Now(), on: h}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * time.Second}
	response, err := client.Get("http://" + h.IP + ":8080/") //nolint:noctx // the client has a timeout
	if err == nil {
		e.Detail = response.Header.Get("Replica")
		response.Body.Close()
	} else {
		e.Failed = true
		e.Detail = err.Error()
	}
	e.Ended = time.Now()
	u.add(e)
}

func (u *users) add(e event) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.events = append(u.events, e)
}

// seen returns the events of a kind on some machines that have ended since a time, in the order of their beginnings.
func (u *users) seen(kind string, since time.Time, on ...*netns.Host) (found []event) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, e := range u.events {
		if e.Kind == kind && !e.Ended.Before(since) && slices.Contains(on, e.on) {
			found = append(found, e)
		}
	}
	slices.SortStableFunc(found, func(a, b event) int { return a.Began.Compare(b.Began) })
	return found
}

// steady reports whether the latest attempts of a machine's user have all begun since a time, and succeeded. They are so
// many that a user who still reaches a dead replica does not pass by chance, and that slow failures have arrived.
func (u *users) steady(kind string, since time.Time, h *netns.Host) bool {
	streak := 32
	if kind == commits {
		streak = 4
	}
	all := u.seen(kind, since, h)
	return len(all) >= streak &&
		!slices.ContainsFunc(all[len(all)-streak:], func(e event) bool { return e.Failed || e.Began.Before(since) })
}

// replicas returns the replicas that have lived on some machines since a time, each with its first sign of life since then.
func (u *users) replicas(since time.Time, on ...*netns.Host) map[string]time.Time {
	first := map[string]time.Time{}
	for _, e := range slices.Backward(u.seen(serves, since, on...)) {
		first[e.Detail] = e.Began
	}
	return first
}

// waiting returns the connections on which the clients of some machines wait for a server.
func (u *users) waiting(server string, on ...*netns.Host) []event {
	ended := u.seen(woken, time.Time{}, on...)
	return slices.DeleteFunc(u.seen(waits, time.Time{}, on...), func(e event) bool {
		return e.Detail != server || slices.ContainsFunc(ended, func(end event) bool { return end.Began.Equal(e.Began) })
	})
}

// summary describes what the users of some machines have seen since a time.
func (u *users) summary(since time.Time, on ...*netns.Host) string {
	var parts []string
	for _, kind := range []string{byPort, byName} {
		all := u.seen(kind, since, on...)
		failed := slices.DeleteFunc(slices.Clone(all), func(e event) bool { return !e.Failed })
		text := fmt.Sprintf("by %s %d of %d failed", kind, len(failed), len(all))
		if len(failed) > 0 {
			text += fmt.Sprintf(", the last began at %.1f s", failed[len(failed)-1].Began.Sub(since).Seconds())
		}
		parts = append(parts, text)
	}
	var pause time.Duration
	for _, h := range on {
		pause = max(pause, longestPause(since, u.seen(commits, since, h)))
	}
	return fmt.Sprintf("%s; commits paused %.1f s; the job paused %.0f s", strings.Join(parts, "; "), pause.Seconds(),
		longestPause(since, u.seen(jobRuns, since, u.machines...)).Seconds())
}

// longestPause returns the longest time without a success, from since until now.
func longestPause(since time.Time, events []event) (longest time.Duration) {
	for _, e := range append(events, event{Ended: time.Now()}) {
		if !e.Failed {
			longest = max(longest, e.Ended.Sub(since))
			since = e.Ended
		}
	}
	return longest
}

// lastErrors returns the latest failure of each user.
func (u *users) lastErrors() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	last := map[string]string{}
	for _, e := range u.events {
		if user := e.Kind + " on " + e.on.Name; e.Failed {
			last[user] = fmt.Sprintf("%s, %s: %s", user, e.Began.Format("15:04:05.000"), e.Detail)
		}
	}
	return strings.Join(slices.Sorted(maps.Values(last)), "\n")
}
