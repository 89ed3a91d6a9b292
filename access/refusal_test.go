package access

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	v1 "mezzo/api/mesos/v1"
)

// TestRefusalsOfLaunches checks that a refusal begins with the change that needs no permission, and ends with one command for all
// that is missing.
func TestRefusalsOfLaunches(t *testing.T) {
	const (
		because  = ", because fw may not use_host for features "
		level    = ": no rule matches, and its access level is framework"
		asRoot   = " is equal to root on every agent"
		allow    = "; to allow it, an admin runs: mezzo acl allow fw use_host "
		isolated = `container { type: MESOS mesos { image { type: DOCKER docker { name: "x" } } } network_infos { name: "mezzo" } `
		docker   = `container { type: DOCKER docker { network: NONE `
	)
	for _, row := range []struct{ user, task, want string }{
		{"root", isolated + `}`, ""},
		{"root", isolated + `network_infos { name: "mesos-bridge" } }`, ""},
		{"root", ``, `give the task an image, and use the cluster network "mezzo"` + because + `"files", "network", "root"` + level +
			`; as an ordinary Unix user, the task would not need "root"; the permission "root"` + asRoot + allow + "files network root"},
		{"joe", `health_check { command { user: "ann" } }`,
			`give the task an image, and use the cluster network "mezzo"` + because + `"files", "network"` + level + allow + "files network"},
		{"joe", `container { type: DOCKER docker { image: "x" } }`,
			`use the cluster network "mezzo"` + because + `"network"` + level + allow + "network"},
		{"joe", isolated + `volumes { host_path: "/etc" container_path: "/e" mode: RO } }`,
			"mount a named volume instead of a path of the host" + because + `"paths"` + level + "; that permission" + asRoot + allow + "paths"},
		{"joe", `command { uris { value: "/a" } }` + isolated + `network_infos { name: "lab" } }`,
			`fetch the task's files over HTTP, and use the cluster network "mezzo"` + because + `"uris", "network:lab"` + level +
				allow + "uris network:lab"},
		{"joe", docker + `image: "file:///x.tar" privileged: true parameters { key: "cap-add" value: "all" } } }`,
			"take the image from a registry or from `mezzo image push`, and remove the capabilities and rlimits that raise the task's " +
				"priority, and remove the added capabilities, and remove the task's privileged settings" + because +
				`"archives", "realtime", "capabilities", "privileged"` + level + `; each of the permissions "capabilities", "privileged"` + asRoot +
				allow + "archives realtime capabilities privileged"},
	} {
		needs := launchNeeds(t, row.user, row.task)
		if got := strings.Join(NewPolicy(nil).Refusals(Caller{Principal: "fw", Level: Framework}, needs), "\n"); got != row.want {
			t.Errorf("%s:\ngot  %s\nwant %s", row.task, got, row.want)
		}
	}
}

// TestRefusalsWithRules checks that the messages leave out what a rule allows, and suggest an image before a rule for the user root.
func TestRefusalsWithRules(t *testing.T) {
	rules, err := ParseRules([]byte(`{
		"use_host":  [{"principals": {"values": ["fw"]}, "features": {"values": ["network"]}}],
		"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	got := NewPolicy(rules).Refusals(Caller{Principal: "fw", Level: Framework}, launchNeeds(t, "root", ""))
	matches := func(message, pattern string) bool {
		prefix, suffix, _ := strings.Cut(pattern, "…")
		return strings.HasPrefix(message, prefix) && strings.HasSuffix(message, suffix)
	}
	want := []string{"give the task an image, because…use_host files root", "fw may not run_tasks…run_tasks root"}
	if !slices.EqualFunc(got, want, matches) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func launchNeeds(t *testing.T, user, text string) []Need {
	task := &v1.TaskInfo{}
	if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(text), task); err != nil {
		t.Fatal(err)
	}
	return Launch(&v1.FrameworkInfo{User: &user}, task, nil)
}

func TestRefusal(t *testing.T) {
	p := NewPolicy(nil).WithTeams(Teams{Names: []string{"default", "shop"}, ByLogin: map[string][]string{"ann": {"default"}}})
	const intro = "; to allow it, an admin runs: mezzo "
	for _, row := range []struct {
		level Level
		need  Need
		want  string
	}{
		{Member, OnTeam(ManageServices, "shop"),
			"ann may not change the services: this account is not a member of team shop" + intro + "team join shop ann"},
		{Viewer, OnTeam(ManageServices, "shop"), "ann may not change the services of team shop: this account has the access level viewer" +
			intro + "user set ann --access member && mezzo team join shop ann"},
		{Operator, Need{Action: ManageAccess},
			"ann may not manage accounts, teams and rules: this account has the access level operator" + intro + "user set ann --access admin"},
		{Member, Need{Action: ViewFlags},
			"ann may not view_flags: no rule matches, and its access level is member" + intro + "acl allow ann view_flags"},
		// The caller has named only a container, and learns neither its team nor its user.
		{Member, Need{Action: AttachContainersOutput, Object: Object{Value: "db", Owner: "team:shop", Container: "c"}},
			"ann may not read the output of this task: this account has the access level member"},
		{Viewer, Need{Action: AttachContainersOutput, Object: Object{Value: "db", Owner: "team:shop", Container: "c"}},
			"ann may not read the output of this task: this account has the access level viewer" + intro +
				"user set ann --access member; the account must also be in the task's team"},
		// The caller has named this user itself.
		{Member, Need{Action: LaunchNestedSessionsAsUser, Object: Object{Value: "root", Owner: "team:default", Container: "c"}},
			"ann may not run commands as this user: this account has the access level member; run the command as the task's own user" + intro +
				"acl allow ann launch_nested_container_sessions_as_user root"},
	} {
		if got := p.Decide(Caller{Principal: "ann", Level: row.level}, row.need).Refusal(); got != row.want {
			t.Errorf("got  %s\nwant %s", got, row.want)
		}
	}
}
