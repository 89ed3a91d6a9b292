package access_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/api/wire/grant"
)

// order parses the arguments of `mezzo acl`.
func order(text string) access.Order {
	w := append(strings.Fields(text), "")
	return access.Order{Allow: w[0] == "allow", Principal: w[1], Action: access.Action(w[2]), Object: w[3]}
}

func policyOf(rules ...string) *access.Policy {
	var orders []access.Order
	for _, text := range rules {
		orders = append(orders, order(text))
	}
	return access.NewPolicy(access.RulesOf(orders)).WithTeams(access.Teams{
		Closed: true, Names: []string{"ads", "default", "shop"}, ByLogin: map[string][]string{"ann": {"ads", "shop"}, "etl": {"shop"}},
	})
}

func TestRulesWithoutEffect(t *testing.T) {
	for rule, fix := range map[string]string{
		"deny b use_host network:host":           "the feature network",
		"deny b use_host network:mezzo":          "need no permission",
		"deny team:shop use_host paths":          "member's account",
		"deny team:shop run_tasks":               "member's account",
		"deny team:shop use_secrets team:shop/%": "its own secrets",
		"deny b use_volumes b":                   "create_volumes",
		"deny eng* run_tasks":                    "no wildcards",
		"deny b view_services team:shop":         "write shop",
		"deny b register_frameworks a//b":        "slash",
		"deny b reach_addresses 10.0.0.1/8":      "write 10.0.0.0/8",
		"allow team:shop reach_addresses host":   "",
		"allow team:shop use_secrets team:ads/%": "",
		"deny b use_host network:lab":            "",
	} {
		if err := order(rule).Check(); (err == nil) != (fix == "") || err != nil && !strings.Contains(err.Error(), fix) {
			t.Errorf("%s: got %v, want %q", rule, err, fix)
		}
	}
	const file = `{"use_host": [{"principals": {"type": "NONE"}, "features": {"values": ["network:host"]}}]}`
	if _, err := access.ParseRules([]byte(file)); err == nil {
		t.Error("a file may have a rule that matches nothing")
	}
	if _, err := access.ParseKnownRules([]byte(file)); err != nil {
		t.Errorf("stored rules must stay readable: %v", err)
	}
}

// TestNetworkAndPriority checks the defaults that docs/operation/security.md and securing.md list.
func TestNetworkAndPriority(t *testing.T) {
	for _, row := range []struct {
		policy *access.Policy
		level  access.Level
		want   string // the host's network, and real-time priority
	}{
		{policyOf(), access.Member, "false false"},
		{policyOf(), access.Framework, "false false"},
		{policyOf(), access.Operator, "true false"},
		{policyOf(), access.Admin, "true true"},
		{policyOf("allow b use_host network"), access.Member, "true false"},
		{policyOf("deny b use_host network"), access.Admin, "false true"},
		{policyOf().Opened(), access.Framework, "true true"},
		{policyOf("deny * use_host network").Opened(), "", "false true"},
		{access.NewPolicy(&access.Rules{}).Opened(), "", "true true"},
	} {
		g := row.policy.Grant(access.Caller{Principal: "b", Level: row.level})
		if got := fmt.Sprint(g.Allows(grant.Network), g.Allows(grant.Realtime)); got != row.want {
			t.Errorf("level %q with %v: got %s, want %s", row.level, g.GetHost(), got, row.want)
		}
	}
}

func TestQuotaBinds(t *testing.T) {
	for _, row := range []struct{ login, limited, rule, want string }{
		{"etl", "", "", "* etl etl/x shop ads"},
		{"etl", "shop", "", "shop"},
		{"etl", "etl", "", "etl etl/x shop"},
		{"etl", "ads", "", "* etl etl/x shop ads"},
		{"etl", "shop", "allow * register_frameworks", "shop"},
		{"etl", "shop", "allow etl register_frameworks *", "* shop"},
		{"ann", "shop", "", "shop ads"},
	} {
		p := policyOf(strings.FieldsFunc(row.rule, func(rune) bool { return false })...)
		var got []string
		for role := range strings.FieldsSeq("* etl etl/x shop ads") {
			c := access.Caller{Principal: row.login, Level: access.Framework}
			if p.CheckQuota(c, role, func(r string) bool { return r == row.limited }) == nil {
				got = append(got, role)
			}
		}
		if strings.Join(got, " ") != row.want {
			t.Errorf("%+v: got %q", row, got)
		}
	}
}

func TestReach(t *testing.T) {
	p := policyOf("deny team:shop reach_addresses 10.0.0.0/8", "allow team:shop reach_addresses 10.1.0.0/16",
		"deny team:shop reach_addresses 10.1.0.0/16:22", "deny * reach_addresses 192.168.0.0/16", "allow etl reach_addresses")
	for _, row := range []struct {
		role, principal, to string
		want                bool
	}{
		{"shop", "team:shop", "10.2.0.1:80", false},
		{"shop", "team:shop", "10.1.0.1:80", true},
		{"shop", "team:shop", "10.1.0.1:22", false},
		{"shop", "team:shop", "192.168.0.1:80", false},
		{"shop", "etl", "10.2.0.1:80", false}, // a member's own framework
		{"etl", "etl", "192.168.0.1:80", true},
		{"etl", "etl", "10.2.0.1:80", true},
		{"ann", "ann", "10.2.0.1:80", false}, // a member's own role
		{"ads", "ann", "10.2.0.1:80", true},
		{"ads", "team:ads", "10.2.0.1:80", true},
	} {
		if got := p.Reach(row.role, row.principal).Decide(netip.MustParseAddrPort(row.to), false); got.Allow != row.want {
			t.Errorf("%+v: got %+v", row, got)
		}
	}
}
