package access_test

import (
	"testing"

	"mezzo/access"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
)

// TestUnixUserOfNestedContainer checks that an executor can't shed its account's Unix user with its container's token.
func TestUnixUserOfNestedContainer(t *testing.T) {
	p := policyOf("allow etl use_host files").WithUnixUsers(map[string]string{"etl": "svc"})
	parent := oneParent{User: "svc", Principal: "etl", Grant: p.Grant(access.Caller{Principal: "etl", Level: access.Framework})}
	call := &agent.Call{Type: agent.Call_LAUNCH_CONTAINER.Enum(), LaunchContainer: &agent.Call_LaunchContainer{
		ContainerId: &v1.ContainerID{Value: new("child"), Parent: &v1.ContainerID{Value: new("executor")}},
	}}
	g := p.CallGrant(access.Caller{Container: &access.Container{ID: "executor"}}, call, parent)
	if !g.Allows(access.HostFiles) || g.GetUnixUser() != "svc" {
		t.Errorf("got %v, want the feature files and the Unix user svc", g)
	}
}

// TestEnteringFrameworksTask checks who may enter a framework's task that mounts a shared path as the Unix user svc.
func TestEnteringFrameworksTask(t *testing.T) {
	const share = "shared:/mnt/lab"
	p := policyOf("allow same use_host "+share, "allow other use_host "+share, "allow free use_host "+share).
		WithUnixUsers(map[string]string{"same": "svc", "other": "ann"})
	call := &agent.Call{Type: agent.Call_ATTACH_CONTAINER_INPUT.Enum(), AttachContainerInput: &agent.Call_AttachContainerInput{
		ContainerId: &v1.ContainerID{Value: new("task")},
	}}
	for name, want := range map[string]bool{"same": true, "free": true, "other": false, "stranger": false} {
		entry := p.Entry(access.Caller{Principal: name, Level: access.Operator}, call, oneParent{User: "svc", Principal: "etl"})
		if why := entry.Refusal([]string{share}, "svc"); (why == "") != want {
			t.Errorf("%s: the refusal is %q; want to enter: %v", name, why, want)
		}
	}
}

// oneParent is an access.Node on which every container is the same.
type oneParent access.ParentContainer

func (p oneParent) Container(*v1.ContainerID) access.ParentContainer {
	return access.ParentContainer(p)
}
