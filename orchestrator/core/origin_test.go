package core

import (
	"fmt"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// TestOrigins checks that the origins of a project are bounded, and last as long as its data.
func TestOrigins(t *testing.T) {
	w := newWorld(t, time.Unix(1e9, 0))
	w.addAgent("a", "", 4, 8192)
	for i := range 20 {
		sub := api.Submission{Origin: &api.Origin{Dir: fmt.Sprint("/", i/2)}}
		sub.Project.Services = []spec.Service{parseService("db volume=data")}
		if plan := must(w.up(sub)); plan.Revision != 1 {
			t.Fatalf("a new origin alone has led to revision %d", plan.Revision)
		}
		w.pass(time.Second)
	}
	for _, step := range []struct {
		line []string
		want string
	}{{[]string{"down"}, "/0/3/4/5/6/7/8/9"}, {[]string{"remove_volume", "data"}, ""}} {
		w.play(step.line)
		w.pass(time.Minute)
		w.failover(0)
		got := ""
		for _, o := range w.core.Origins("p") {
			got += o.Dir
		}
		if got != step.want {
			t.Errorf("after %s and a failover: got the origins %q, want %q", step.line, got, step.want)
		}
	}
	other := api.Submission{Origin: &api.Origin{Dir: "/other"}}
	other.Project.Services = []spec.Service{parseService("web")}
	must(w.up(other))
	if got := w.core.Origins("p"); len(got) != 1 {
		t.Errorf("another application has taken the free name: got the origins %v, want only its own", got)
	}
}
