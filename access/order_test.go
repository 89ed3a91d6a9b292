package access_test

import (
	"errors"
	"slices"
	"testing"

	"mezzo/access"
	"mezzo/api/errs"
)

// TestOrders checks that the most specific order decides, in whichever sequence the orders were given.
func TestOrders(t *testing.T) {
	const roles = access.RegisterFrameworks
	orders := []access.Order{
		{Principal: "*", Action: roles, Allow: true},
		{Principal: "*", Action: roles, Object: "ops"},
		{Principal: "ann", Action: roles},
		{Principal: "ann", Action: roles, Object: "eng/%", Allow: true},
		{Principal: "ann", Action: roles, Object: "eng/db/%"},
		{Principal: "ann", Action: roles, Object: "eng/db/test", Allow: true},
		{Principal: "sre", Action: roles, Allow: true},
	}
	for range 2 {
		slices.Reverse(orders)
		p := access.NewPolicy(access.RulesOf(orders))
		for _, row := range []struct {
			principal, role string
			want            bool
		}{
			{"bob", "web", true}, {"bob", "ops", false}, {"sre", "ops", true},
			{"ann", "web", false}, {"ann", "eng/web", true}, {"ann", "eng/db/live", false}, {"ann", "eng/db/test", true},
		} {
			d := p.Decide(access.Caller{Principal: row.principal, Level: access.Viewer},
				access.Need{Action: roles, Object: access.Object{Value: row.role}})
			if d.Allowed != row.want {
				t.Error(d)
			}
		}
		for principal, want := range map[string]bool{"ann": false, "bob": false, "sre": true} {
			if got := p.AllowsAllObjects(access.Caller{Principal: principal, Level: access.Admin}, roles); got != want {
				t.Errorf("%s may use all roles: %v", principal, got)
			}
		}
	}
}

// TestOrdersThatNeverMatch checks that a denial with a typo is an error.
func TestOrdersThatNeverMatch(t *testing.T) {
	for _, o := range []access.Order{
		{Principal: "ann", Action: "run_task"},
		{Principal: "", Action: access.RunTasks},
		{Principal: "ann\n", Action: access.RunTasks},
		{Principal: "ann", Action: access.RunTasks, Object: "*"},
		{Principal: "ann", Action: access.UseHost, Object: "file"},
		{Principal: "ann", Action: access.ViewFlags, Object: "port"},
		{Principal: "ann", Action: access.RunTasks, Object: "ro*"},
		{Principal: "ann", Action: access.RunTasks, Object: "root,daemon"},
		{Principal: "ann", Action: access.RunTasks, Object: "root:root"},
		{Principal: "ann", Action: access.RunTasks, Object: "sys/%"},
		{Principal: "ann", Action: access.RegisterFrameworks, Object: "eng/*"},
		{Principal: "ann", Action: access.RegisterFrameworks, Object: "eng%"},
		{Principal: "ann", Action: access.RegisterFrameworks, Object: "eng/"},
		{Principal: "ann", Action: access.UseSecrets, Object: "password"},
		{Principal: "ann", Action: access.GetEndpoints, Object: "metrics"},
		{Principal: "ann", Action: access.GetEndpoints, Object: "/state"},
		{Principal: "ann", Action: access.DrainAgents, Object: "07e0eccd-8ba4-422e-8d62-81e7c65a5344-S0"},
	} {
		if err := o.Check(); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: %v", o, err)
		}
	}
	for action, objects := range map[access.Action][]string{
		access.RegisterFrameworks: {"*", "eng", "eng/%"}, access.UseSecrets: {"ann/db", "ann/%"}, access.RunTasks: {"root", "1000"},
		access.GetEndpoints: {"/metrics", "/containers"}, access.DrainAgents: {"host-S1"}, access.UseVolumes: {"ann@example.org"},
	} {
		for _, object := range objects {
			if err := (access.Order{Principal: "ann", Action: action, Object: object}).Check(); err != nil {
				t.Error(err)
			}
		}
	}
}

// TestManageAccess checks who may manage logins and rules if no rule names the action.
func TestManageAccess(t *testing.T) {
	for c, want := range map[access.Caller]bool{
		{}:                                       false, // not even in an open cluster, or a stranger could leave a login behind
		{Principal: "p", Level: access.Operator}: false,
		{Principal: "p", Level: access.Admin}:    true,
		{User: "root", Level: access.Admin}:      true,
	} {
		if d := access.NewPolicy(nil).Decide(c, access.Need{Action: access.ManageAccess}); d.Allowed != want {
			t.Error(d)
		}
	}
}

// TestOrdersNameLocalUser checks that orders apply to a trusted user of the machine under the name of its
// account, with or without a token.
func TestOrdersNameLocalUser(t *testing.T) {
	p := access.NewPolicy(access.RulesOf([]access.Order{
		{Principal: "*", Action: access.AccessSandboxes, Object: "root"},
		{Principal: "root", Action: access.AccessSandboxes, Allow: true},
		{Principal: "root", Action: access.RunTasks, Object: "bob"},
	}))
	for c, isRoot := range map[access.Caller]bool{
		{User: "root", Level: access.Admin}:                   true,
		{Principal: "root", Local: true, Level: access.Admin}: true,
		{User: "ann", Level: access.Admin}:                    false,
	} {
		if d := p.Decide(c, access.Need{Action: access.AccessSandboxes, Object: access.Object{Value: "root"}}); d.Allowed != isRoot {
			t.Error(d)
		}
		if got := p.AllowsAllObjects(c, access.AccessSandboxes); got != isRoot {
			t.Errorf("%s may access all sandboxes = %v", c, got)
		}
		if d := p.Test(c, access.Need{Action: access.RunTasks}); d.Allowed == isRoot {
			t.Error(d)
		}
		if denied := p.Grant(c).GetUsers()[0].GetDenied(); (len(denied) > 0) != isRoot {
			t.Errorf("the grant of %s denies %v", c, denied)
		}
	}
}
