package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/mesoshttp"
)

// Sizes of the comparison.
const (
	pairs     = 15 // how many pairs of measurements are taken; the median is reported
	callers   = 8
	callsEach = 2000
)

// measureSecurity compares an open master (--insecure) with a closed one that has TLS, logins and
// ACLs. Both run at the same time and are measured alternately, so that other load on the machine
// affects them equally.
func measureSecurity(ctx context.Context, o options, w *tabwriter.Writer) error {
	fmt.Fprintln(w, "\topen\tclosed\tratio\t")
	if err := compare(ctx, o, w, fmt.Sprintf("%d calls on %d connections", callers*callsEach, callers), callWorkload); err != nil {
		return err
	}
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		// This process needs a file descriptor for each agent of both clusters, and some to spare.
		o.agents = min(o.agents, int(files.Cur/2)-50)
	}
	if err := compare(ctx, o, w, fmt.Sprintf("/state of %d agents, each task checked", o.agents), stateWorkload); err != nil {
		return err
	}
	o.plainReader = true // isolates the cost of ACL filtering
	return compare(ctx, o, w, "the same, read without TLS", stateWorkload)
}

// workload prepares a master, and returns the work that is timed.
type workload func(context.Context, options, *master) (work func() error, err error)

// compare prints one row with the median times of a workload on an open and on a closed master.
func compare(ctx context.Context, o options, w io.Writer, name string, prepare workload) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var work [2]func() error // open, closed
	for i := range work {
		o.closed = i == 1
		all, err := newMasters(o, 1)
		if err != nil {
			return err
		}
		defer all.stop()
		if _, err = all.run(ctx); err != nil {
			return err
		}
		if work[i], err = prepare(ctx, o, all[0]); err != nil {
			return err
		}
	}
	var took [2]durations
	for i := range 2 * pairs {
		start := time.Now()
		if err := work[i%2](); err != nil {
			return err
		}
		took[i%2] = append(took[i%2], time.Since(start))
	}
	open, closed := took[0].quantile(0.5), took[1].quantile(0.5)
	fmt.Fprintf(w, "%s\t%v\t%v\t%.2f\t\n", name, open, closed, float64(closed)/float64(open))
	return nil
}

// callWorkload sends empty DECLINE calls. These are the cheapest calls, so nothing hides the cost of
// authentication.
func callWorkload(ctx context.Context, _ options, m *master) (func() error, error) {
	// Subscribe framework 0 without agents or connections of its own. Only its framework ID and
	// stream ID are needed.
	l, err := subscribe(ctx, &fleet{}, m, 0 /* number */, 0 /* connections */)
	if err != nil {
		return nil, err
	}
	var all []*connection
	for range callers {
		all = append(all, newConnection(m, l.streamID))
	}
	call := &wire.Call{Type: wire.Call_DECLINE.Enum(), FrameworkId: l.id, Decline: &wire.Call_Decline{}}
	return func() error {
		var group errgroup.Group
		for _, c := range all {
			group.Go(func() error {
				for range callsEach {
					if status, err := c.post(call); status != http.StatusAccepted {
						return errors.Join(fmt.Errorf("call: status %d", status), err)
					}
				}
				return nil
			})
		}
		return group.Wait()
	}, nil
}

// stateWorkload reads /state. The caller owns all tasks, so the ACL-filtered response is as long as
// the unfiltered one. A scheduler call before each read keeps the open master from serving a cached
// response.
func stateWorkload(ctx context.Context, o options, m *master) (func() error, error) {
	// Start the simulated agents. An error is returned at the end, along with the work function.
	_, err := attach(ctx, m.allAddrs, m, o.agents, agentSpec{cpus: 12, tasks: 10, frameworks: o.frameworks})
	tlsConfig, login := m.closed.Client()
	if o.plainReader {
		tlsConfig = nil
	}
	// "none" is not a valid stream ID. The call only has to reach the master, so its status is
	// ignored.
	client := mesoshttp.NewHTTP(tlsConfig, login)
	invalidator := newConnection(m, "none")
	return func() error {
		if _, err := invalidator.post(&wire.Call{Type: wire.Call_SUPPRESS.Enum(), FrameworkId: frameworkInfo(0).Id}); err != nil {
			return err
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.addr+"/state", nil)
		if err != nil {
			return err
		}
		req.Header.Set("Accept-Encoding", "identity")
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		const minBytesPerAgent = 3000 // a shorter response means that tasks are missing
		n, err := io.Copy(io.Discard, resp.Body)
		if err == nil && n < int64(o.agents*minBytesPerAgent) {
			err = fmt.Errorf("/state: %s, only %d bytes", resp.Status, n)
		}
		return err
	}, err
}
