package project

import (
	"testing"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/builder"
	"mezzo/cli/internal/cmdutil"
)

func TestBuildPlatform(t *testing.T) {
	ofAgents := []string{"linux/amd64", "linux/arm64"}
	built := func(platform string) *spec.Service {
		return &spec.Service{Task: spec.Task{Image: spec.Image{Digest: "sha256:1"}}, Placement: spec.Placement{Platforms: []string{platform}}}
	}
	for name, c := range map[string]struct {
		running *spec.Service
		want    string
	}{
		"a new service":               {&spec.Service{}, "linux/amd64"},
		"a service on the fewer ones": {built("linux/arm64"), "linux/arm64"},
		"its agents have left":        {built("linux/riscv64"), "linux/amd64"},
	} {
		if got := buildPlatform(c.running, ofAgents); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestRecipes(t *testing.T) {
	first := recipeOf(builder.Build{Context: "/a"}, "sha256:1")
	if recipeOf(builder.Build{Context: "/copy", Dockerfile: "Dockerfile", CacheFrom: []string{"c"}}, "sha256:1") != first {
		t.Error("equal sources in another directory need another build")
	}
	for name, other := range map[string]string{
		"other sources":   recipeOf(builder.Build{Context: "/a"}, "sha256:2"),
		"unknown sources": recipeOf(builder.Build{Context: "/a"}, ""),
		"a secret":        recipeOf(builder.Build{Context: "/a", Secrets: []string{"id=a,env=A"}}, "sha256:1"),
		"no cache":        recipeOf(builder.Build{Context: "/a", NoCache: true}, "sha256:1"),
	} {
		if other == first {
			t.Errorf("a build with %s gets the same image", name)
		}
	}
}

func TestShortMonitorIsNotPrinted(t *testing.T) {
	lines := 0
	plan := &services.Plan{Changes: []services.Change{{Service: "web", Action: services.Create}}}
	r := newRollout(cmdutil.Deps{}, &cmdutil.Operator{Progress: func(string, ...any) { lines++ }}, plan)
	r.project = &services.Project{Services: []services.Service{{Name: "web", State: services.Starting, Desired: 2, Ready: 2}}}
	for want, quiet := range []time.Duration{-time.Hour, time.Minute} {
		r.changed = time.Now().Add(-quiet)
		r.print(&services.Verdict{Changes: []services.ChangeVerdict{{Service: "web", Outcome: services.InProgress, Reason: "starting"}}})
		if lines != want {
			t.Errorf("after %v: got %d lines, want %d", quiet, lines, want)
		}
	}
}

func TestFailureIsPrintedOnceInAllStates(t *testing.T) {
	lines := 0
	r := newRollout(cmdutil.Deps{}, &cmdutil.Operator{Progress: func(string, ...any) { lines++ }}, &services.Plan{})
	r.project = &services.Project{Services: []services.Service{{Name: "web", Detail: "no such image"}}}
	r.show("web", "starting: no such image", true /* failure */)
	r.show("web", "failing: no such image", true /* failure */)
	if lines != 1 {
		t.Errorf("got %d lines, want 1", lines)
	}
}

// A member can submit any image with the digest of the honest sources. So `mezzo up` builds again before that image gets more powers.
func TestImageOfOthersGainsNoPowers(t *testing.T) {
	mount := func(kind spec.MountKind, source string, readOnly bool) spec.Task {
		return spec.Task{Mounts: []spec.Mount{{Kind: kind, Source: source, Target: "/v", ReadOnly: readOnly}}}
	}
	option := func(key, value string) spec.Task { return spec.Task{Options: []spec.Option{{Key: key, Value: value}}} }
	port := func(n int) spec.Task { return spec.Task{Ports: []spec.Port{{Published: n, Target: 80}}} }
	for name, c := range map[string]struct {
		was, is                     spec.Task
		fewerUsers, needsHost, want bool
	}{
		"the user root":         {is: option("user", "root"), want: true},
		"the image's own user":  {fewerUsers: true, want: true},
		"shared storage":        {is: mount(spec.ShareMount, "nfs:h:/a", false), want: true},
		"writes to a volume":    {was: mount(spec.VolumeMount, "jobs", true), is: mount(spec.VolumeMount, "jobs", false), want: true},
		"a low port":            {was: port(8080), is: port(80), want: true},
		"privileged":            {is: option("privileged", "true"), needsHost: true, want: true},
		"the host's network":    {is: spec.Task{NetworkMode: spec.HostNetwork}, want: true},
		"another CNI network":   {was: spec.Task{CNI: []string{"a"}}, is: spec.Task{CNI: []string{"b"}}, want: true},
		"the same CNI network":  {was: spec.Task{CNI: []string{"a"}}, is: spec.Task{CNI: []string{"a"}}},
		"a high port":           {was: port(80), is: port(8080)},
		"the same path":         {was: mount(spec.HostMount, "/a", false), is: mount(spec.HostMount, "/a", true), needsHost: true},
		"an option of any task": {is: option("shm-size", "1g")},
		"another directory":     {is: option("workdir", "/app"), needsHost: true},
	} {
		running := &services.Version{Spec: spec.Service{Task: c.was}, FewerUsers: c.fewerUsers}
		if got := exceeds(running, &c.is, c.needsHost); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
