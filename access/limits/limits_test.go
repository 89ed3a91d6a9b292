package limits_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access/limits"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// matchesError reports whether err is an errs.Exhausted that contains want, or is nil if want is empty.
func matchesError(err error, want string) bool {
	if want == "" {
		return err == nil
	}
	return errors.Is(err, errs.Exhausted) && strings.Contains(err.Error(), want)
}

// TestRates checks that calls beyond a principal's rate are delayed, and rejected once the queue is
// full. "free" is listed without a rate and so is unlimited; unlisted principals share the default
// queue. All calls in the table arrive at the same instant.
func TestRates(t *testing.T) {
	tracker := limits.New(limits.Config{Rates: &v1.RateLimits{
		Limits: []*v1.RateLimit{
			{Principal: proto.String("spark"), Qps: proto.Float64(10), Capacity: proto.Uint64(2)},
			{Principal: proto.String("free")},
		},
		AggregateDefaultQps: proto.Float64(1), AggregateDefaultCapacity: proto.Uint64(1),
	}})
	now := time.Unix(1e9, 0)
	for n, row := range []struct {
		principal string
		wait      time.Duration
		err       string // part of the error
	}{
		{"spark", 0, ""},
		{"spark", 100 * time.Millisecond, ""},
		{"spark", 200 * time.Millisecond, ""},
		{"spark", 0, "spark may send 10 calls per second, and 2 calls are already waiting"},
		{"free", 0, ""},
		{"free", 0, ""},
		{"unlisted1", 0, ""},
		{"", time.Second, ""}, // frameworks without a principal count too
		{"unlisted2", 0, "all frameworks without a limit of their own"},
	} {
		wait, err := tracker.Arrive(now, row.principal)
		if !matchesError(err, row.err) || wait != row.wait {
			t.Errorf("call %d, of %q: waits for %v, %v; want %v, %s", n+1, row.principal, wait, err, row.wait, row.err)
		}
	}

	// spark's two waiting calls leave the queue.
	tracker.Leave("spark")
	tracker.Leave("spark")
	if wait, err := tracker.Arrive(now.Add(time.Second), "spark"); wait != 0 || err != nil {
		t.Errorf("Arrive a second later = %v, %v, want no delay", wait, err)
	}
	// spark sent five calls, but the rejected one is not counted.
	if got, want := tracker.Counts()["spark"], (limits.Count{Received: 4, Processed: 4}); got != want {
		t.Errorf("counts are %+v, want %+v", got, want)
	}
}

// TestWrongRates checks that CheckRates rejects missing or duplicate principals and rates that are
// not positive.
func TestWrongRates(t *testing.T) {
	if err := limits.CheckRates(nil); err != nil {
		t.Error(err)
	}
	limit := func(principal string, qps float64) *v1.RateLimit {
		return &v1.RateLimit{Principal: &principal, Qps: &qps}
	}
	for want, rates := range map[string]*v1.RateLimits{
		"no principal":              {Limits: []*v1.RateLimit{{}}},
		`two limits for the`:        {Limits: []*v1.RateLimit{limit("a", 1), limit("a", 2)}},
		`qps of the principal "a"`:  {Limits: []*v1.RateLimit{limit("a", 0)}},
		"aggregate_default_qps is ": {AggregateDefaultQps: proto.Float64(-1)},
	} {
		if err := limits.CheckRates(rates); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %s", rates, err, want)
		}
	}
}

// TestBytes checks that a principal's concurrent calls share one memory limit, which a call may
// exceed if it is the only one. Anonymous callers are exempt.
func TestBytes(t *testing.T) {
	tracker := limits.New(limits.Config{Bytes: 100 << 20})
	// take requests moreMB for a call that already has heldMB; a new call has 0. want is a substring
	// of the expected error, or "" for success.
	take := func(principal string, heldMB, moreMB int64, want string) {
		t.Helper()
		err := tracker.Take(principal, heldMB<<20, moreMB<<20)
		if !matchesError(err, want) {
			t.Errorf("%d MB more for %s: %v, want %q", moreMB, principal, err, want)
		}
	}
	take("ann", 0, 60, "")
	take("ann", 60, 90, "")                       // the same call grows beyond the limit
	take("ann", 0, 1, "use 150 MB of the 100 MB") // a second call is rejected
	take("bob", 0, 1, "")
	take("", 0, 1000, "")
	tracker.Return("ann", 150<<20)

	// Two calls reach the limit together, so neither may grow.
	take("ann", 0, 50, "")
	take("ann", 0, 50, "")
	take("ann", 50, 1, "use 50 MB") // the error reports what the other call uses
}

// TestStreams checks that the stream limit applies per principal, that anonymous callers are exempt,
// and that Close frees a slot.
func TestStreams(t *testing.T) {
	tracker := limits.New(limits.Config{Streams: 1})
	if err := tracker.Open("ann"); err != nil {
		t.Error(err)
	}
	if err := tracker.Open("ann"); !errors.Is(err, errs.Exhausted) || !strings.Contains(err.Error(), "--max_streams_per_principal") {
		t.Errorf("second stream: got %v, want errs.Exhausted", err)
	}
	for _, other := range []string{"bob", "", ""} {
		if err := tracker.Open(other); err != nil {
			t.Errorf("%q: %v", other, err)
		}
	}
	tracker.Close("ann")
	if err := tracker.Open("ann"); err != nil {
		t.Errorf("Open after Close: %v", err)
	}
}
