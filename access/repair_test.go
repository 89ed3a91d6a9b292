package access

import "testing"

func TestMayRepair(t *testing.T) {
	rules, err := ParseRules([]byte(`{
		"manage_services": [{"principals": {"values": ["denied"]}, "teams": {"type": "NONE"}}],
		"view_services": [{"principals": {"values": ["blind"]}, "teams": {"type": "NONE"}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	p := NewPolicy(rules).WithTeams(Teams{Names: []string{"default", "shop"}, ByLogin: map[string][]string{"in": {"shop"}}, Closed: true})
	for _, row := range []struct {
		caller    Caller
		may, only bool
	}{
		{Caller{Principal: "out", Level: Operator}, true, true},
		{Caller{Principal: "in", Level: Operator}, true, false},
		{Caller{Principal: "in", Level: Member}, true, false},
		{Caller{Principal: "out", Level: Admin}, true, false},
		{Caller{Principal: "out", Level: Member}, false, false},
		{Caller{Principal: "in", Level: Viewer}, false, false},
		{Caller{Principal: "out", Level: Framework}, false, false},
		{Caller{Principal: "denied", Level: Operator}, false, false},
		{Caller{Principal: "blind", Level: Operator}, false, false},
	} {
		if may, only := p.MayRepair(row.caller, "shop"), p.RepairsOnly(row.caller, "shop"); may != row.may || only != row.only {
			t.Errorf("%s (%s): MayRepair is %t, and RepairsOnly %t", row.caller, row.caller.Level, may, only)
		}
	}
}
