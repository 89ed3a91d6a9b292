package reach_test

import (
	"net/netip"
	"strings"
	"testing"

	"mezzo/api/wire/reach"
)

// TestNFSIsClosed has two NFS servers on the standard port, and one on port 2050.
func TestNFSIsClosed(t *testing.T) {
	const all = "10.0.0.6:2049 10.0.0.7:2049 10.0.0.7:2050 10.0.0.6:2050 10.0.0.6:0"
	const others = "10.0.0.6:2050 10.0.0.6:0"
	known, _ := reach.Parse("10.0.0.7:2050")
	for rules, want := range map[string]string{
		"":                                others,
		"+10.0.0.0/8 +host +0.0.0.0/0:80": others,
		"+":                               all,
		"+10.0.0.6:2049":                  "10.0.0.6:2049 " + others,
		"+10.0.0.7":                       "10.0.0.7:2049 10.0.0.7:2050 " + others,
		"-10.0.0.7 +0.0.0.0/0:2049":       "10.0.0.6:2049 " + others,
		"+10.0.0.0/8:2050":                "10.0.0.7:2050 " + others,
	} {
		r := reach.Rules{NFS: []reach.Target{known}}
		for word := range strings.FieldsSeq(rules) {
			target, _ := reach.Parse(word[1:]) // an error stands for no object
			r.List = append(r.List, reach.Rule{Target: target, Allow: word[0] == '+'})
		}
		var got []string
		for to := range strings.FieldsSeq(all) {
			if r.Decide(netip.MustParseAddrPort(to), false).Allow {
				got = append(got, to)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("with %q, a task reaches %q, want %q", rules, got, want)
		}
	}
	if !(reach.Rules{Open: true}).Decide(netip.MustParseAddrPort("10.0.0.6:2049"), false).Allow {
		t.Error("an unsecured cluster closes NFS")
	}
}
