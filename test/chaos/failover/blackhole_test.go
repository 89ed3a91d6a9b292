package failover

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/mesoshttp/clienttest"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
)

// TestFrameworkBlackHole silences the connections between a framework and a real master. The master has
// to send fast heartbeats, and the framework has to come back although it has no failover timeout.
func TestFrameworkBlackHole(t *testing.T) {
	t.Parallel()
	addr := daemons.FreeAddrs(1)
	daemons.LaunchMasters(t, addr).AwaitLeader()
	proxy := testenv.NewProxy(t, addr[0])
	detector, err := election.Parse(proxy.Addr())
	if err != nil {
		t.Fatal(err)
	}
	var confirmed atomic.Bool
	transport := roundTripper(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		r.Close = true
		resp, err := http.DefaultTransport.RoundTrip(r)
		if err == nil && resp.Header.Get("Mezzo-Heartbeat") == "1s" {
			confirmed.Store(true)
		}
		return resp, err
	})
	c, err := scheduler.New(scheduler.Config{
		Master: detector, HTTP: &http.Client{Transport: transport},
		Framework: &v1.FrameworkInfo{User: proto.String("root"), Name: proto.String("f")},
	})
	if err != nil {
		t.Fatal(err)
	}
	heartbeats := 0
	const beforeFault = 3
	err = clienttest.Start(t, func(ctx context.Context) error {
		return c.Run(ctx, scheduler.Handler{Event: func(ctx context.Context, ev *wire.Event) error {
			switch {
			case !confirmed.Load():
				return errors.New("the master did not confirm fast heartbeats")
			case ev.GetType() == wire.Event_SUBSCRIBED && heartbeats >= beforeFault:
				return c.Teardown(ctx)
			case ev.GetType() == wire.Event_HEARTBEAT:
				heartbeats++
				if heartbeats == beforeFault {
					proxy.BlackHole()
				}
			}
			return nil
		}})
	})()
	if err != nil {
		t.Error(err)
	}
}

// roundTripper adapts a function to http.RoundTripper.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
