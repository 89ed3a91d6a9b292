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
	tracker := limits.New(&v1.RateLimits{
		Limits: []*v1.RateLimit{
			{Principal: proto.String("spark"), Qps: proto.Float64(10), Capacity: proto.Uint64(2)},
			{Principal: proto.String("free")},
		},
		AggregateDefaultQps: proto.Float64(1), AggregateDefaultCapacity: proto.Uint64(1),
	})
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
