package reach_test

import (
	"net/netip"
	"strings"
	"testing"

	"mezzo/api/wire/reach"
)

func TestParse(t *testing.T) {
	for _, text := range strings.Fields("host host:5432 10.1.2.3 10.1.2.3:80 10.0.0.0/8 10.0.0.0/8:443 0.0.0.0/0 fd00::1 [fd00::/8]:443") {
		if target, err := reach.Parse(text); err != nil || target.String() != text {
			t.Errorf("%s: got %v, %v", text, target, err)
		}
	}
	for text, want := range map[string]string{
		"10.1.2.3/8": "write 10.0.0.0/8", "10.1.2.3/32": "write 10.1.2.3", "host:080": "write host:80", "fe80::1%eth0": "write fe80::1",
		"127.0.0.1": "write host", "0.0.0.0": "write host", "::ffff:10.0.0.1": "IPv4", "example.org": "not an address",
		"host:0": "not an address", "host:70000": "not an address", "": "not an address", "10.*": "not an address",
	} {
		if _, err := reach.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// TestDecide follows "Let tasks reach their machine" in docs/guides/network.md. The task's machine has the address 10.0.0.5.
func TestDecide(t *testing.T) {
	const all = "10.0.0.5:22 10.0.0.5:5432 10.0.0.6:22 8.8.8.8:53 169.254.169.254:80 [fe80::1]:80 [fd00:ec2::254]:80"
	for rules, want := range map[string]string{
		"":                           "10.0.0.6:22 8.8.8.8:53",
		"+":                          all,
		"-":                          "",
		"+0.0.0.0/0 +::/0":           "10.0.0.6:22 8.8.8.8:53",
		"+10.0.0.0/8 -":              "10.0.0.6:22",
		"-10.0.0.0/8":                "8.8.8.8:53",
		"-0.0.0.0/0:53":              "10.0.0.6:22",
		"+host:5432":                 "10.0.0.5:5432 10.0.0.6:22 8.8.8.8:53",
		"+10.0.0.5:5432":             "10.0.0.5:5432 10.0.0.6:22 8.8.8.8:53",
		"-host:22 +host":             "10.0.0.5:5432 10.0.0.6:22 8.8.8.8:53",
		"+169.254.169.254 -":         "169.254.169.254:80",
		"-0.0.0.0/0 +169.254.0.0/16": "",
	} {
		var r reach.Rules
		for word := range strings.FieldsSeq(rules) {
			target, _ := reach.Parse(word[1:]) // an error stands for no object
			r.List = append(r.List, reach.Rule{Target: target, Allow: word[0] == '+'})
		}
		var got []string
		for to := range strings.FieldsSeq(all) {
			if r.Decide(netip.MustParseAddrPort(to), strings.HasPrefix(to, "10.0.0.5:")).Allow {
				got = append(got, to)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("with %q, a task reaches %q, want %q", rules, got, want)
		}
	}
}
