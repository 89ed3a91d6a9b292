package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources/shortage"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/core"
	"mezzo/master/framework"
)

// TestRefusedRoles follows a framework that asks for roles that it may not use yet.
func TestRefusedRoles(t *testing.T) {
	w := newWorld(t, core.Config{})
	allowed := []string{"a", "b"}
	check := func(role string) error {
		if !slices.Contains(allowed, role) {
			return fmt.Errorf("allow %s: %w", role, errs.Forbidden)
		}
		return nil
	}
	var id *v1.FrameworkID
	stream := core.StreamID("s1")
	info := func(roles []string) *v1.FrameworkInfo {
		multi := &v1.FrameworkInfo_Capability{Type: v1.FrameworkInfo_Capability_MULTI_ROLE.Enum()}
		return &v1.FrameworkInfo{Id: id, User: new("u"), Name: new("n"), Roles: roles, Capabilities: []*v1.FrameworkInfo_Capability{multi}}
	}
	send := func(on core.StreamID, kind scheduler.Call_Type, call *scheduler.Call) string {
		call.Type, call.FrameworkId = &kind, id
		w.out.Reset()
		w.step(core.SchedulerCall{Stream: on, Call: call, CheckRole: check})
		return w.out.String()
	}
	subscribe := func(on core.StreamID, roles ...string) string {
		return send(on, scheduler.Call_SUBSCRIBE, &scheduler.Call{Subscribe: &scheduler.Call_Subscribe{FrameworkInfo: info(roles)}})
	}
	update := func(roles ...string) string {
		u := &scheduler.Call_UpdateFramework{FrameworkInfo: info(roles), SuppressedRoles: roles}
		return send(stream, scheduler.Call_UPDATE_FRAMEWORK, &scheduler.Call{UpdateFramework: u})
	}
	allow := func(role string) {
		allowed = append(allowed, role)
		w.step(core.ReviewRoles{Stream: stream, CheckRole: check})
	}
	expect := func(when, want string) {
		t.Helper()
		f := w.core.Snapshot().Sort().Frameworks[0]
		if got := fmt.Sprint(f.Roles(), " suppressed ", f.Suppressed); got != want {
			t.Errorf("%s: got the roles %s, want %s", when, got, want)
		}
	}
	refuses := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) || strings.Contains(got, "SUBSCRIBED") {
			t.Errorf("got %q, want a refusal with %q", got, want)
		}
	}

	id = &v1.FrameworkID{Value: new("chosen")}
	refuses(subscribe("s0", "a", "x"), "allow x") // a new framework is refused as a whole, even with an ID
	subscribe(stream, "a")

	refuses(update("x"), "allow x")
	expect("after an update without an allowed role", "[a] suppressed []")
	refuses(update("a", "b", "x", "y"), "allow x")
	expect("after an update with some", "[a b] suppressed [a b]")
	send(stream, scheduler.Call_REVIVE, &scheduler.Call{Revive: &scheduler.Call_Revive{Roles: []string{"y"}}})
	expect("after REVIVE of a refused role", "[a b] suppressed [a b]")
	send(stream, scheduler.Call_REVIVE, &scheduler.Call{Revive: &scheduler.Call_Revive{Roles: []string{"b", "y"}}})
	expect("after REVIVE of both kinds", "[a b] suppressed [a]")
	allow("x")
	expect("after one rule", "[a b x] suppressed [a x]")
	allow("y")
	expect("after both rules", "[a b x y] suppressed [a x]")

	update("a", "withdrawn")
	update("a")
	allow("withdrawn")
	expect("after the framework has given up a refused role", "[a] suppressed [a]")

	many := []string{"b"}
	for i := range framework.MaxRefused + 1 {
		many = append(many, fmt.Sprint("r", i))
	}
	refuses(update(many...), "has no effect")
	refuses(subscribe("s2", many...), "allow r0")
	refuses(subscribe("s3", "z"), "allow z")
	allow("r0")
	expect("after calls that are refused as a whole", "[a] suppressed [a]")

	stream = "s4"
	subscribe(stream, "b", "z")
	expect("after a subscription with a refused role", "[b] suppressed []")
	allow("z")
	expect("after its rule", "[b z] suppressed []")

	// The framework keeps its roles while an update waits as a whole, even those that it may no longer use.
	allowed = nil
	refuses(update("b", "waiting"), "allow b")
	send(stream, scheduler.Call_SUPPRESS, &scheduler.Call{Suppress: &scheduler.Call_Suppress{Roles: []string{"b"}}})
	expect("after SUPPRESS of a role whose rule was removed", "[b z] suppressed [b]")
	for role, want := range map[string]bool{"b": false, "waiting": true} {
		w.out.Reset()
		for _, e := range w.step(core.Explain{Framework: "chosen", Role: role}) {
			if r, ok := e.(core.Reply); ok && r.Err == nil {
				w.printExplanation(r.Explanation)
			}
		}
		if got := w.out.String(); strings.Contains(got, shortage.RoleRefused) != want {
			t.Errorf("role %s: the explanation is %q, want refused=%t", role, got, want)
		}
	}
}
