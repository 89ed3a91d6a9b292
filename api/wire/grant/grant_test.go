package grant_test

import (
	"errors"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/wire/grant"
)

// TestNilAllowsNothing checks every question that a Grant answers, with no grant and with the widest one.
func TestNilAllowsNothing(t *testing.T) {
	for g, want := range map[*grant.Grant]error{nil: errs.Forbidden, grant.Everything(): nil} {
		for _, feature := range append(grant.Features, grant.NetworkPrefix+"lab") {
			if err := g.CheckHost(feature, "it"); !errors.Is(err, want) || g.Allows(feature) != (want == nil) {
				t.Errorf("grant %v, feature %s: allowed %v, error %v; want %v", g, feature, g.Allows(feature), err, want)
			}
		}
		for _, uid := range []uint32{0, 1000} {
			if err := g.CheckUser(grant.User{UID: uid}, "it"); !errors.Is(err, want) || g.AllowsAllUsers() != (want == nil) {
				t.Errorf("grant %v, uid %d: all users %v, error %v; want %v", g, uid, g.AllowsAllUsers(), err, want)
			}
		}
	}
}

// TestAdviceComesFirst checks that an agent's refusal of each feature begins with a change of the task that fits the feature.
func TestAdviceComesFirst(t *testing.T) {
	g := &grant.Grant{Host: &grant.Permission{Caller: "fw", Principal: "fw", OthersReason: "no rule"}}
	seen := map[string]string{}
	for _, feature := range append(grant.Features, "shared:/mnt") {
		change, _, _ := strings.Cut(g.CheckHost(feature, "it").Error(), ", because fw may not use_host")
		if strings.Contains(change, "use_host") || seen[change] != "" {
			t.Errorf("the advice for %s is %q, as for %q", feature, change, seen[change])
		}
		seen[change] = feature
	}
	const want = `use another path, because fw may not use_host for features "root": no rule (it reads /a); ` +
		"that permission is equal to root on every agent; to allow it, an admin runs: mezzo acl allow fw use_host root"
	if got := errs.Text(g.CheckHostAdvising(grant.Root, "it reads /a", "use another path")); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
