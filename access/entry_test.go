package access

import (
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
)

// teamNode has only containers of the team shop.
type teamNode struct{}

func (teamNode) Container(*v1.ContainerID) ParentContainer {
	return ParentContainer{User: "root", Principal: "team:shop", Image: true}
}

// A signal can open a program to its neighbours, as SIGUSR1 starts the debugger of Node.js. So only one that ends it needs no powers.
func TestSignalNeedsPowers(t *testing.T) {
	p := NewPolicy(nil).WithTeams(Teams{Closed: true, Names: []string{"default", "shop"}, ByLogin: map[string][]string{"mal": {"shop"}}})
	task := &v1.ContainerID{Value: new("task")}
	session := &v1.ContainerID{Value: new("session"), Parent: task}
	check := func(call *agent.Call, enters bool) {
		t.Helper()
		e := p.Entry(Caller{Principal: "mal", Level: Member}, call, teamNode{})
		if refused := e != nil && e.Outermost == "task" && e.Refusal([]string{"privileged"}, "") != ""; refused != enters {
			t.Errorf("%v to a privileged task: refused is %v", call, refused)
		}
	}
	for name, enters := range map[string]bool{"USR1": true, "10": true, "HUP": true, "KILL": false, "sigterm": false, "2": false} {
		check(&agent.Call{Type: agent.Call_SIGNAL_TASK.Enum(), SignalTask: &agent.Call_SignalTask{ContainerId: task, Signal: &name}}, enters)
	}
	for number, enters := range map[*int32]bool{new(int32(10)): true, new(int32(15)): false, nil: false} {
		kill := &agent.Call_KillContainer{ContainerId: session, Signal: number}
		check(&agent.Call{Type: agent.Call_KILL_CONTAINER.Enum(), KillContainer: kill}, enters)
		nested := &agent.Call_KillNestedContainer{ContainerId: session, Signal: number}
		check(&agent.Call{Type: agent.Call_KILL_NESTED_CONTAINER.Enum(), KillNestedContainer: nested}, enters)
	}
}
