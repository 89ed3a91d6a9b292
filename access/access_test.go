package access_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
)

// exampleRules is a non-permissive ACL file that several tests share. For each action, the first
// rule that matches both the principal and the object applies. ANY matches everything and allows it;
// NONE matches everything and denies it. "eng/%" matches everything below eng, but not eng itself.
const exampleRules = `{
  "register_frameworks": [
    {"principals": {"values": ["web"]}, "roles": {"values": ["www", "eng/%"]}},
    {"principals": {"values": ["web"]}, "roles": {"type": "NONE"}}
  ],
  "run_tasks": [
    {"principals": {"type": "NONE"}, "users": {"values": ["root"]}},
    {"principals": {"type": "ANY"}, "users": {"type": "ANY"}}
  ],
  "set_log_level": [{"principals": {"values": ["ops"]}, "level": {"type": "ANY"}}],
  "use_host": [{"principals": {"values": ["web"]}, "features": {"values": ["paths"]}}],
  "use_secrets": [{"principals": {"values": ["web"]}, "secrets": {"values": ["shared/%"]}}],
  "permissive": false
}`

// parsePolicy returns the Policy for the ACL file text.
func parsePolicy(t *testing.T, text string) *access.Policy {
	t.Helper()
	r, err := access.ParseRules([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return access.NewPolicy(r)
}

// TestDecisions checks the outcome and the explanation of Policy.Decide. Rules must behave as in
// Mesos, and access levels as docs/operation/security.md describes.
func TestDecisions(t *testing.T) {
	strict, noRules := parsePolicy(t, exampleRules), access.NewPolicy(nil)
	web := access.Caller{Principal: "web"}
	ops := access.Caller{Principal: "ops"}
	anonymous := access.Caller{}
	as := func(name string, l access.Level) access.Caller { return access.Caller{Principal: name, Level: l} }
	container := access.Caller{Container: &access.Container{ID: "c1"}}
	for _, row := range []struct {
		policy *access.Policy
		caller access.Caller
		action access.Action
		object access.Object
		want   string // the expected Decision.String
	}{
		// The first matching rule decides. Having no rules at all counts as permissive.
		{strict, web, access.RegisterFrameworks, access.Object{Value: "www"},
			`web may register_frameworks for roles "www": allowed by rule 1 of register_frameworks`},
		{strict, web, access.RegisterFrameworks, access.Object{Value: "eng/ads"},
			`web may register_frameworks for roles "eng/ads": allowed by rule 1 of register_frameworks`},
		{strict, web, access.RegisterFrameworks, access.Object{Value: "eng"},
			`web may not register_frameworks for roles "eng": denied by rule 2 of register_frameworks`},
		{strict, ops, access.RegisterFrameworks, access.Object{Value: "www"},
			`ops may not register_frameworks for roles "www": no rule matches, and the rules are not permissive`},
		{strict, web, access.RunTasks, access.Object{Value: "root"}, `web may not run_tasks for users "root": denied by rule 1 of run_tasks`},
		{strict, web, access.RunTasks, access.Object{Value: "nobody"}, `web may run_tasks for users "nobody": allowed by rule 2 of run_tasks`},
		{strict, anonymous, access.RunTasks, access.Object{Value: "nobody"},
			`anonymous may run_tasks for users "nobody": allowed by rule 2 of run_tasks`},
		{strict, ops, access.SetLogLevel, access.Object{}, `ops may set_log_level: allowed by rule 1 of set_log_level`},
		{strict, web, access.SetLogLevel, access.Object{},
			`web may not set_log_level: no rule matches, and the rules are not permissive`},
		{noRules, anonymous, access.UpdateQuotas, access.Object{Value: "eng"},
			`anonymous may update_quotas for roles "eng": no rule matches, and the rules are permissive`},

		// A matching rule overrides the access level, which overrides the "permissive" setting.
		{strict, as("web", access.Viewer), access.UseHost, access.Object{Value: access.HostPaths},
			`web may use_host for features "paths": allowed by rule 1 of use_host`},
		{strict, as("web", access.Viewer), access.UseHost, access.Object{Value: access.HostRoot},
			`web may not use_host for features "root": no rule matches, and its access level is viewer`},
		{strict, as("ann", access.Admin), access.UseHost, access.Object{Value: access.HostRoot},
			`ann may use_host for features "root": no rule matches, and its access level is admin`},
		{noRules, as("ann", access.Operator), access.UseHost, access.Object{Value: access.HostRoot},
			`ann may not use_host for features "root": no rule matches, and its access level is operator`},
		{noRules, as("ann", access.Operator), access.UpdateQuotas, access.Object{Value: "eng"},
			`ann may update_quotas for roles "eng": no rule matches, and its access level is operator`},
		{noRules, as("ann", access.Viewer), access.ViewTasks, access.Object{Value: "root"},
			`ann may view_tasks for users "root": no rule matches, and its access level is viewer`},
		{noRules, as("ann", access.Viewer), access.AccessSandboxes, access.Object{Value: "root", Owner: "ann"},
			`ann may not access_sandboxes for users "root": no rule matches, and its access level is viewer`},
		{noRules, as("web", access.Framework), access.TeardownFrameworks, access.Object{Value: "web", Owner: "web"},
			`web may teardown_frameworks for framework_principals "web": no rule matches, and its access level is framework`},
		{noRules, as("web", access.Framework), access.TeardownFrameworks, access.Object{Value: "ads", Owner: "ads"},
			`web may not teardown_frameworks: no rule matches, and its access level is framework`},
		{noRules, as("", access.Framework), access.TeardownFrameworks, access.Object{},
			`anonymous may not teardown_frameworks: no rule matches, and its access level is framework`},

		// A container's token allows only container actions, and only on that container.
		{noRules, container, access.KillNestedContainers, access.Object{Container: "c1"},
			`container c1 may kill_nested_containers: a container's token is limited to its own container`},
		{noRules, container, access.KillNestedContainers, access.Object{Container: "c2"},
			`container c1 may not kill_nested_containers: a container's token is limited to its own container`},
		{noRules, container, access.ViewTasks, access.Object{Container: "c1"},
			`container c1 may not view_tasks: a container's token is limited to its own container`},
		{noRules, access.Caller{Container: &access.Container{}}, access.KillNestedContainers, access.Object{},
			`container  may not kill_nested_containers: a container's token is limited to its own container`},

		// An unknown action is denied even to an admin.
		{noRules, as("ann", access.Admin), "fly", access.Object{},
			`ann may not fly: no rule matches, and its access level is admin`},
	} {
		if got := row.policy.Decide(row.caller, access.Need{Action: row.action, Object: row.object}).String(); got != row.want {
			t.Errorf("got  %s\nwant %s", got, row.want)
		}
	}
}

// TestDiagnoseFollowsLogs checks that permissive rules deny /debug/log to a caller that may not read the daemons' logs.
func TestDiagnoseFollowsLogs(t *testing.T) {
	p := parsePolicy(t, `{"access_mesos_logs": [{"principals": {"values": ["web", "monitor"]}, "logs": {"type": "NONE"}}],
		"diagnose_machines": [{"principals": {"values": ["monitor"]}, "machines": {"type": "ANY"}}]}`)
	for name, want := range map[string]bool{"web": false, "monitor": true, "ops": true} {
		c := access.Caller{Principal: name}
		if one, all := p.Allows(c, access.Need{Action: access.Diagnose}), p.AllowsAllObjects(c, access.Diagnose); one != want || all != want {
			t.Errorf("%s: got %t and %t, want %t", name, one, all, want)
		}
	}
}

// TestAllowsAll checks that AllowsAllObjects, which lets a server skip filtering a response, returns true
// only when the caller may see every object.
func TestAllowsAll(t *testing.T) {
	for name, row := range map[string]struct {
		text   string
		caller access.Caller
		want   bool
	}{
		"no rules":       {`{}`, access.Caller{Principal: "a"}, true},
		"not permissive": {`{"permissive": false}`, access.Caller{Principal: "a"}, false},
		"viewer":         {`{"permissive": false}`, access.Caller{Principal: "a", Level: access.Viewer}, true},
		"framework":      {`{}`, access.Caller{Principal: "a", Level: access.Framework}, false},
		"any user": {`{"permissive": false, "view_tasks": [{"principals": {"values": ["a"]}, "users": {"type": "ANY"}}]}`,
			access.Caller{Principal: "a"}, true},
		// Everything is allowed here, but AllowsAllObjects conservatively stops at the caller's first rule.
		"first rule names one user": {`{"view_tasks": [{"principals": {"values": ["a"]}, "users": {"values": ["u"]}}, {"principals": {"type": "ANY"}, "users": {"type": "ANY"}}]}`,
			access.Caller{Principal: "a"}, false},
		"somebody else's rule": {`{"view_tasks": [{"principals": {"values": ["b"]}, "users": {"type": "NONE"}}]}`,
			access.Caller{Principal: "a"}, true},
		"forbidden": {`{"view_tasks": [{"principals": {"type": "NONE"}, "users": {"type": "ANY"}}]}`,
			access.Caller{Principal: "a"}, false},
	} {
		if got := parsePolicy(t, row.text).AllowsAllObjects(row.caller, access.ViewTasks); got != row.want {
			t.Errorf("%s: %v, want %v", name, got, row.want)
		}
	}
}

// TestRuleErrors checks that ParseRules rejects malformed ACL files with an error that locates the
// mistake.
func TestRuleErrors(t *testing.T) {
	for text, want := range map[string]string{
		`[]`:                   "the rules are not a JSON object",
		`{} x`:                 "the rules are not a JSON object",
		`{"permissive": "no"}`: "permissive must be true or false",
		`{"run_task": []}`:     `"run_task" is not an action, did you mean "run_tasks"`,
		`{"run_tasks": {}}`:    "run_tasks: expecting a list of rules",

		`{"run_tasks": [{"principals": {"type": "ANY"}}]}`: "run_tasks: rule 1, expecting principals and users: one of them is missing",

		`{"run_tasks": [{"principals": {"type": "ANY"}, "roles": {"type": "ANY"}}]}`: `run_tasks: rule 1 has unknown field "roles", expecting principals and users`,

		`{"run_tasks": [{"principals": {"type": "ALL"}, "users": {"type": "ANY"}}]}`: `run_tasks: rule 1, expecting principals and users: type "ALL" is not SOME, ANY or NONE`,

		`{"run_tasks": [{"principals": "a", "users": {"type": "ANY"}}]}`: `run_tasks: rule 1, expecting principals and users: each must be {"values": ["a", "b"]}, {"type": "ANY"} or {"type": "NONE"}`,

		`{"run_tasks": [{"principals": {"type": "ANY"}, "users": {"type": "ANY"}}, {"principals": null}]}`: "run_tasks: rule 2, expecting",
	} {
		_, err := access.ParseRules([]byte(text))
		if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}

// fakeState implements access.Cluster and access.Node. It contains framework "f", agent "a" and
// three containers: "c" runs as joe on the host's file system, "image" runs in an image, and
// "privileged" runs as root on the host's file system. A nested container that names no user runs as
// its parent's FrameworkUser.
type fakeState struct{}

func (fakeState) Framework(id ids.FrameworkID) (user, principal string) {
	if id == "f" {
		return "joe", "web"
	}
	return "", ""
}

func (fakeState) Hostname(id ids.AgentID) string {
	if id == "a" {
		return "n1"
	}
	return ""
}

func (fakeState) Container(id *v1.ContainerID) access.ParentContainer {
	switch id.GetValue() {
	case "c":
		return access.ParentContainer{User: "joe", Principal: "web", FrameworkUser: "root"}
	case "image":
		return access.ParentContainer{User: "joe", Principal: "web", FrameworkUser: "joe", Image: true}
	case "privileged":
		return access.ParentContainer{User: "root", Principal: "web", FrameworkUser: "root"}
	}
	return access.ParentContainer{}
}

// TestNestedLaunch checks that a container can use its token to launch nested containers and
// sessions only if they gain no host access that the container lacks. The parents are those of
// fakeState, except for "unknown", which is assumed to have no host access.
func TestNestedLaunch(t *testing.T) {
	for _, row := range []struct {
		parent, call, command string
		want                  bool
	}{
		{"c", "session", `value: "id"`, true}, // runs id(1)
		{"c", "session", `value: "id" user: "joe"`, true},
		{"c", "session", `value: "id" user: "ann"`, true},
		{"c", "session", `value: "id" user: "root"`, false},
		{"c", "session", `value: "id" user: "00"`, false},       // UID 0
		{"c", "session", `value: "id" user: "joe:disk"`, false}, // naming a group counts as root access
		{"image", "session", `value: "id" user: "root"`, true},  // a session stays inside the image
		{"privileged", "session", `value: "id" user: "root"`, true},
		{"c", "container", `value: "id" user: "joe"`, true},
		{"c", "container", `value: "id"`, false},     // it would run as the framework's user, root
		{"image", "container", `value: "id"`, false}, // it has no image, so it would see the host's files
		{"privileged", "container", `value: "id"`, true},
		{"unknown", "session", `value: "id" user: "root"`, false},
		{"unknown", "session", `value: "id" user: "joe"`, true},
		{"unknown", "container", `value: "id"`, false},
	} {
		name := map[string]string{"session": "launch_nested_container_session", "container": "launch_nested_container"}[row.call]
		call := &agent.Call{}
		text := "type: " + strings.ToUpper(name) + " " + name + ` { container_id { value: "x" parent { value: "` + row.parent +
			`" } } command { ` + row.command + ` } }`
		if err := prototext.Unmarshal([]byte(text), call); err != nil {
			t.Fatal(err)
		}
		needs, _ := access.AgentCall(call, fakeState{})
		got := true
		for _, n := range needs {
			got = got && access.NewPolicy(nil).Allows(access.Caller{Container: &access.Container{ID: ids.ContainerID(row.parent)}}, n)
		}
		if got != row.want {
			t.Errorf("%s in %s, %s: %v, want %v (%v)", row.call, row.parent, row.command, got, row.want, needs)
		}
	}
}

// TestSessionAsRoot checks that a member may name root in any spelling, but only in a container that runs as root.
func TestSessionAsRoot(t *testing.T) {
	for parent, want := range map[string]bool{"privileged": true, "image": false, "unknown": false} {
		for _, user := range []string{"root", "0", "0:0"} {
			needs, _ := access.AgentCall(&agent.Call{
				Type: agent.Call_LAUNCH_NESTED_CONTAINER_SESSION.Enum(),
				LaunchNestedContainerSession: &agent.Call_LaunchNestedContainerSession{
					ContainerId: &v1.ContainerID{Value: new("x"), Parent: &v1.ContainerID{Value: &parent}}, Command: &v1.CommandInfo{User: &user},
				},
			}, fakeState{})
			asksForUser := slices.ContainsFunc(needs, func(n access.Need) bool { return n.Action == access.LaunchNestedSessionsAsUser })
			if asksForUser == want {
				t.Errorf("the user %s in the container %s needs %v", user, parent, needs)
			}
		}
	}
}

// TestMoveReservation checks that moving resources out of a reservation with RESERVE also needs the
// permission to unreserve them, while refining a reservation does not.
//
// Each row gives the resources before the operation (the optional source), their stack of
// reservations afterwards, and the permissions needed. The permission to reserve names a role, and
// the one to unreserve names the principal that made the reservation.
func TestMoveReservation(t *testing.T) {
	const outer, inner = `reservations { type: DYNAMIC role: "a" principal: "web" }`,
		`reservations { type: DYNAMIC role: "a/b" principal: "ads" }`
	for _, row := range []struct{ source, to, want string }{
		// The source is not reserved.
		{``, inner, "reserve_resources a/b"},
		{`source { name: "cpus" type: SCALAR }`, inner, "reserve_resources a/b"},
		// Refinement: web's reservation stays, and the new one is stacked on it.
		{`source { name: "cpus" type: SCALAR ` + outer + `}`, outer + inner, "reserve_resources a/b"},
		// Move: web's reservation, in the current or the legacy format, is replaced.
		{`source { name: "cpus" type: SCALAR ` + outer + `}`, inner, "reserve_resources a/b, unreserve_resources web"},
		{`source { name: "cpus" type: SCALAR role: "a" reservation { principal: "web" } }`,
			inner, "reserve_resources a/b, unreserve_resources web"},
		// Without a source, only the innermost reservation counts as added.
		{``, outer + inner, "reserve_resources a/b"},
		// With a source, outer reservations count too if they are added or removed.
		{`source { name: "cpus" type: SCALAR }`, outer + inner, "reserve_resources a, reserve_resources a/b"},
		{`source { name: "cpus" type: SCALAR ` + outer + inner + `}`,
			inner, "reserve_resources a/b, unreserve_resources web, unreserve_resources ads"},
	} {
		call := &master.Call{}
		text := `type: RESERVE_RESOURCES reserve_resources { agent_id { value: "a" } resources { name: "cpus" type: SCALAR ` +
			row.to + `}` + row.source + `}`
		if err := prototext.Unmarshal([]byte(text), call); err != nil {
			t.Fatal(err)
		}
		needs, _ := access.MasterCall(call, fakeState{})
		var got []string
		for _, n := range needs {
			got = append(got, string(n.Action)+" "+n.Object.Value)
		}
		if strings.Join(got, ", ") != row.want {
			t.Errorf("%s to %s: %q, want %q", row.source, row.to, got, row.want)
		}
	}
}

// TestOuterClaims checks that a RESERVE may keep another principal's outer reservation, but may not
// create one. In every row, the caller "ads" asks for its own reservation on top of one by "web".
// The rows differ in the source, the resources before the operation.
func TestOuterClaims(t *testing.T) {
	const cpus, outer = `name: "cpus" type: SCALAR `, `reservations { type: DYNAMIC role: "a" principal: "web" }`
	const to = `resources {` + cpus + outer + `reservations { type: DYNAMIC role: "a/b" principal: "ads" } }`
	for _, row := range []struct {
		source string
		want   error
	}{
		{``, nil}, // without a source, only the innermost reservation counts as new
		{`source {` + cpus + outer + `}`, nil},
		{`source {` + cpus + `role: "a" reservation { principal: "web" } }`, nil}, // the legacy format
		{`source {` + cpus + `}`, errs.Invalid},                                   // would create web's reservation
		{`source {` + cpus + outer + `} source {` + cpus + `}`, errs.Invalid},     // would create it for some of the CPUs
	} {
		op := &v1.Offer_Operation{}
		if err := prototext.Unmarshal([]byte(`type: RESERVE reserve {`+to+row.source+`}`), op); err != nil {
			t.Fatal(err)
		}
		if err := access.CheckClaims("ads", op); !errors.Is(err, row.want) {
			t.Errorf("%s: %v, want %v", row.source, err, row.want)
		}
	}
}

// TestDisks checks that CREATE_DISK and DESTROY_DISK require the action that matches the disk's
// type.
func TestDisks(t *testing.T) {
	for text, want := range map[string]access.Action{
		`type: CREATE_DISK create_disk { source { name: "disk" type: SCALAR } target_type: MOUNT }`:                access.CreateMountDisks,
		`type: CREATE_DISK create_disk { source { name: "disk" type: SCALAR } target_type: BLOCK }`:                access.CreateBlockDisks,
		`type: DESTROY_DISK destroy_disk { source { name: "disk" type: SCALAR disk { source { type: MOUNT } } } }`: access.DestroyMountDisks,
		`type: DESTROY_DISK destroy_disk { source { name: "disk" type: SCALAR disk { source { type: BLOCK } } } }`: access.DestroyBlockDisks,
		`type: DESTROY_DISK destroy_disk { source { name: "disk" type: SCALAR disk { source { type: RAW } } } }`:   access.DestroyRawDisks,
	} {
		op := &v1.Offer_Operation{}
		if err := prototext.Unmarshal([]byte(text), op); err != nil {
			t.Fatal(err)
		}
		// The disks are unreserved, so the object is the default role "*".
		if needs := access.Operation(op, "web"); len(needs) != 1 ||
			needs[0] != (access.Need{Action: want, Object: access.Object{Value: "*", Owner: "web"}}) {
			t.Errorf("%s: %v, want %s", text, needs, want)
		}
	}
}

// TestRegistration checks that a registering agent needs ReserveResources once for each role with a
// static reservation, and not for dynamic reservations.
func TestRegistration(t *testing.T) {
	// A bare "role" field is a static reservation in the legacy format.
	a := &v1.AgentInfo{}
	if err := prototext.Unmarshal([]byte(`hostname: "n1"
		resources { name: "cpus" type: SCALAR }
		resources { name: "cpus" type: SCALAR role: "legacy" }
		resources { name: "cpus" type: SCALAR reservations { type: STATIC role: "eng" } }
		resources { name: "mem" type: SCALAR reservations { type: STATIC role: "eng" } }
		resources { name: "cpus" type: SCALAR reservations { type: DYNAMIC role: "web" } }`), a); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, n := range access.Registration(a) {
		got = append(got, string(n.Action)+" "+n.Object.Value)
	}
	const want = "register_agents n1, reserve_resources legacy, reserve_resources eng"
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("got needs %q, want %q", text, want)
	}
}

// TestSecretDecisions checks that secrets are private: unless a rule allows it, only an admin may
// use another principal's secrets.
func TestSecretDecisions(t *testing.T) {
	strict, noRules := parsePolicy(t, exampleRules), access.NewPolicy(nil)
	as := func(name string, l access.Level) access.Caller { return access.Caller{Principal: name, Level: l} }
	for _, row := range []struct {
		policy  *access.Policy
		caller  access.Caller
		action  access.Action
		owner   string
		allowed bool
		reason  string
	}{
		// An empty name or owner is anonymous, and an empty level means that the caller has none.
		{noRules, as("web", ""), access.UseSecrets, "web", true, "the rules are permissive"},
		{noRules, as("web", ""), access.UseSecrets, "ann", false, "it belongs to ann"},
		{noRules, as("web", ""), access.RemoveSecrets, "", false, "it was created without an account"},
		{noRules, as("", ""), access.PutSecrets, "", true, "the rules are permissive"},
		{noRules, as("", ""), access.UseSecrets, "web", false, "it belongs to web"},
		{strict, as("web", ""), access.UseSecrets, "shared", true, "allowed by rule 1 of use_secrets"},
		{strict, as("ops", ""), access.UseSecrets, "ops", false, "the rules are not permissive"},
		{noRules, as("web", access.Framework), access.UseSecrets, "web", true, "its access level is framework"},
		{noRules, as("web", access.Framework), access.ViewSecrets, "ann", false, "its access level is framework"},
		{noRules, as("ann", access.Viewer), access.ViewSecrets, "ann", false, "its access level is viewer"},
		{noRules, as("ops", access.Operator), access.RemoveSecrets, "ann", true, "its access level is operator"},
		{noRules, as("ops", access.Operator), access.UseSecrets, "ann", false, "its access level is operator"},
		{noRules, as("root", access.Admin), access.UseSecrets, "ann", true, "its access level is admin"},
	} {
		d := row.policy.Decide(row.caller, access.Need{Action: row.action, Object: access.Secret(row.owner, "db")})
		if d.Allowed != row.allowed || !strings.HasSuffix(d.String(), row.reason) {
			t.Errorf("%s, want %v because %s", d, row.allowed, row.reason)
		}
	}
}

// TestSecretNeeds checks that a task needs a permission for each stored secret that it references in any
// field, and none for secrets whose value is inline.
func TestSecretNeeds(t *testing.T) {
	task := &v1.TaskInfo{}
	err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(`
		command { environment {
			variables { name: "A" type: SECRET secret { type: REFERENCE reference { name: "db" } } }
			variables { name: "B" type: SECRET secret { type: VALUE value { data: "x" } } } } }
		executor { container { volumes { source { type: SECRET secret { type: REFERENCE reference { name: "ann/key" } } } } } }
		container { mesos { image { docker { config { type: REFERENCE reference { name: "registry" } } } } } }`), task)
	if err != nil {
		t.Fatal(err)
	}
	// A name without a slash refers to a secret of the caller, web.
	seen := map[string]string{} // secret → owner
	for _, n := range access.SecretNeeds("web", task) {
		seen[n.Object.Value] = n.Object.Owner
	}
	if len(seen) != 3 || seen["web/db"] != "web" || seen["web/registry"] != "web" || seen["ann/key"] != "ann" {
		t.Errorf("got needs %v, want web/db, web/registry and ann/key", seen)
	}
}

// TestEveryCallIsKnown checks that MasterCall and AgentCall recognize every call type except UNKNOWN
// (0). If it fails after you add a call to the API, add the call to masterCalls or agentCalls;
// servers reject it until then.
func TestEveryCallIsKnown(t *testing.T) {
	checkEnum := func(e protoreflect.EnumDescriptor, known func(protoreflect.EnumNumber) bool) {
		for i := range e.Values().Len() {
			v := e.Values().Get(i)
			if got, want := known(v.Number()), v.Number() != 0; got != want {
				t.Errorf("%s: known = %v, want %v", v.FullName(), got, want)
			}
		}
	}
	checkEnum(master.Call_UNKNOWN.Descriptor(), func(n protoreflect.EnumNumber) bool {
		_, ok := access.MasterCall(&master.Call{Type: master.Call_Type(n).Enum()}, fakeState{})
		return ok
	})
	checkEnum(agent.Call_UNKNOWN.Descriptor(), func(n protoreflect.EnumNumber) bool {
		_, ok := access.AgentCall(&agent.Call{Type: agent.Call_Type(n).Enum()}, fakeState{})
		return ok
	})
}
