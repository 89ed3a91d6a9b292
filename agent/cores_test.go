package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/agent/runner"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/isolator"
	"mezzo/isolator/cores"
)

func TestOfferCores(t *testing.T) {
	m := cores.Describe([]cores.Core{{CPUs: cores.Set{0, 1}}, {CPUs: cores.Set{2, 3}}, {CPUs: cores.Set{4, 5}}}, nil, cores.Set{0, 1, 2, 3, 4, 5})
	for flag, want := range map[string]string{
		"cpus:6":                       "2 at 2 <nil>",
		"cpus(ml):6;cpus:3":            "2 at 3 <nil>",
		"cpus:1":                       "0 at 0 <nil>",
		"cpus:6;exclusive_cores:0":     "0 at 0 <nil>",
		"cpus:6;exclusive_cores(ml):1": "1 at 2 <nil>",
		"cpus:6;exclusive_cores:3":     "can give 2",
		"cpus:6;exclusive_cores:0.5":   "a whole number",
	} {
		info := &v1.AgentInfo{Resources: resources.MustParse(flag).Proto()}
		err := offerCores(info, flag, m)
		total, _ := resources.FromProto(info.GetResources())
		if got := fmt.Sprintf("%v at %v %v", total.Total(resources.ExclusiveCores), coreCost(info), err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", flag, got, want)
		}
	}
}

// Idle exclusive cores count as used, because no other task can use them.
func TestIdleCores(t *testing.T) {
	start := time.Unix(1e9, 0)
	p := samplePair{
		c:      &runner.Container{},
		before: &isolator.Usage{At: start},
		after:  &isolator.Usage{At: start.Add(time.Second), CPU: time.Second / 2},
	}
	for count, want := range []string{"0", "1500"} {
		p.c.Limits = isolator.Limits{CPURequestMilli: 2000, Cores: count}
		if got := fmt.Sprint(p.idleCoreMilli()); got != want {
			t.Errorf("with %d cores: got %s, want %s", count, got, want)
		}
	}
}
