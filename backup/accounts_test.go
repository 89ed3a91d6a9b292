package backup

import (
	"slices"
	"strings"
	"testing"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/backup"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
	"mezzo/replog/state"
)

// TestLockedFrameworksAreObstacles checks whose frameworks keep the pause from ending while their accounts are locked.
func TestLockedFrameworksAreObstacles(t *testing.T) {
	var variables []state.Variable
	add := func(name, principal, member string, timeout float64, s pb.Framework_State) {
		info := &v1.FrameworkInfo{
			Id: ids.FrameworkID(name).Proto(), Name: &name, User: new("nobody"), Principal: &principal, FailoverTimeout: &timeout,
			Labels: &v1.Labels{Labels: []*v1.Label{{Key: new(labels.Login), Value: &member}}},
		}
		c := registry.Framework(ids.FrameworkID(name), &pb.Framework{Info: info, State: s})
		variables = append(variables, state.New(c.Name).Mutate(c.Value))
	}
	add("apps", "marathon", "", 3600, pb.Framework_CONNECTED)
	add("batch", "team:shop", "ann", 3600, pb.Framework_DISCONNECTED)
	add("ended", "bob", "", 3600, pb.Framework_REMOVED)
	add("fleeting", "bob", "", 0, pb.Framework_CONNECTED)
	frameworks := frameworksByAccount(variables)
	var accounts []api.Account
	for _, name := range []string{"ann", "bob", "marathon"} {
		accounts = append(accounts, api.Account{Name: name, Frameworks: frameworks[name]})
	}
	want := []string{"ann is locked, so its frameworks (batch)", "marathon is locked, so its frameworks (apps)"}
	if got := lockedFrameworks(accounts); !slices.EqualFunc(got, want, strings.Contains) {
		t.Errorf("got %q, want %q", got, want)
	}
}
