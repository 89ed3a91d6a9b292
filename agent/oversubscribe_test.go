package agent

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"mezzo/agent/capacity"
	"mezzo/agent/core"
	"mezzo/agent/qos/meter"
	"mezzo/agent/qos/revocable"
	"mezzo/agent/runner"
	"mezzo/api/mesos/ids"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// pressurePool is a Pool whose counters have this pressure data.
type pressurePool struct {
	Pool
	pressure *isolator.Pressure
}

func (p pressurePool) PoolUsage(u *isolator.Usage) error {
	u.CPUPressure, u.MemPressure = p.pressure, p.pressure
	return nil
}

// TestWhoLends checks that an agent lends reservations by default, but only if it can protect its tasks.
func TestWhoLends(t *testing.T) {
	able := pressurePool{pressure: &isolator.Pressure{}}
	for _, tc := range []struct {
		estimator string
		pool      Pool
		why       string // empty if the agent lends
	}{
		{Default().ResourceEstimator, able, ""},
		{EstimatorNone, able, "resource_estimator"},
		{"", able, "resource_estimator"},
		{EstimatorSlack, nil, "cgroups v2"},
		{EstimatorSlack, pressurePool{}, "psi=1"},
	} {
		l, why := lending(Config{ResourceEstimator: tc.estimator}, tc.pool, capacity.Machine{}, capacity.Plan{})
		if l.StatedSizesOnly != (tc.why != "") || !strings.Contains(why, tc.why) {
			t.Errorf("%+v: got %v, %q", tc, l, why)
		}
	}
}

// TestIdleSample checks how the kernel's counters are divided among tasks and other programs.
func TestIdleSample(t *testing.T) {
	// round returns the counters after some seconds of steady usage.
	round := func(seconds time.Duration) samples {
		using := func(cpus time.Duration, needed, cache uint64) isolator.Usage {
			return isolator.Usage{
				At: time.Unix(1000, 0).Add(seconds * time.Second), CPU: seconds * cpus * time.Second,
				MemNeededBytes: needed, MemWorkingSetBytes: needed, MemCurrentBytes: needed + cache,
			}
		}
		group := using(2, 100, 50)
		group.Throttled = seconds * time.Second / 4
		group.CPUPressure = &isolator.Pressure{SomeTotal: seconds * time.Second, FullTotal: seconds * time.Second * 3 / 4}
		return samples{
			node:       node.Sample{Used: using(7, 1000, 900)},
			containers: map[ids.ContainerID]isolator.Usage{"group": group, "member": group, "standalone": using(1, 30, 0)},
			pool: &poolSample{
				used: using(4, 200, 50), reservations: map[ids.ContainerID]isolator.Limits{"group": {}, "standalone": {}, "starting": {}},
			},
		}
	}
	got, _ := idleSample(round(1), round(3), map[ids.ContainerID]*runner.Container{"standalone": {Owner: core.Owner{Nested: true}}})
	want := revocable.Sample{
		Tasks:   map[string]revocable.Usage{"group": {CPUMilli: 2000, CPUWaits: 0.5, MemBytes: 100}},
		Outside: revocable.Amount{CPUMilli: 4000, MemBytes: 830},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestPostponedSamplesKeepTheMean has a task that uses 8 milli-CPUs, and gets a whole sample only in every twentieth round.
func TestPostponedSamplesKeepTheMean(t *testing.T) {
	const rounds = 100
	round := func(second int64) samples {
		taken := second - second%20
		s := samples{
			node:       node.Sample{Used: isolator.Usage{At: time.Unix(second, 0)}},
			containers: map[ids.ContainerID]isolator.Usage{"web": {At: time.Unix(taken, 0), CPU: time.Duration(taken) * 8 * time.Millisecond}},
			pool:       &poolSample{reservations: map[ids.ContainerID]isolator.Limits{"web": {}}},
		}
		if taken != second {
			s.reused = map[ids.ContainerID]meter.Reuse{"web": meter.Postponed}
		}
		return s
	}
	var sum int64
	for second := range int64(rounds) {
		s, _ := idleSample(round(second), round(second+1), nil)
		sum += s.Tasks["web"].CPUMilli
	}
	if sum != 8*rounds {
		t.Errorf("the estimator sees %v milli-CPUs on average, want 8", float64(sum)/rounds)
	}
}
