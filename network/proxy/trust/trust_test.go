package trust_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"mezzo/network/proxy/trust"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"": "",
		"headers:10.1.2.3/8, proxy_protocol:10.0.0.5,headers:2001:db8::1": "headers:2001:db8::1/128,proxy_protocol:10.0.0.5/32,headers:10.0.0.0/8",

		"10.0.0.5":                "say what the proxy sends",
		"headers:lb.example.com":  "want an IP address",
		"headers:::ffff:10.0.0.1": "want an IP address",
		"headers:0.0.0.0/0":       "every visitor could forge",
		"headers:10.0.0.5,proxy_protocol:10.0.0.5/32": "both forms",
	} {
		list, err := trust.Parse(text)
		if err == nil && list.String() != want || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %q and %v, want %q", text, list, err, want)
		}
	}
}

func TestVisitor(t *testing.T) {
	list, err := trust.Parse("headers:10.0.0.0/8,proxy_protocol:10.9.9.9")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ peer, addresses, schemes, want string }{ // a semicolon separates header fields
		{"192.0.2.1", "6.6.6.6", "https", "192.0.2.1 "},
		{"10.9.9.9", "6.6.6.6", "https", "10.9.9.9 "},
		{"10.0.0.1", "", "", "10.0.0.1 "},
		{"10.0.0.1", "6.6.6.6, 192.0.2.1", "https,HTTP", "192.0.2.1 http"},
		{"10.0.0.1", "6.6.6.6;192.0.2.1", "http;https", "192.0.2.1 https"},
		{"10.0.0.1", "10.0.0.6, 192.0.2.1, 10.0.0.2", "https, http", "192.0.2.1 https"},
		{"10.0.0.1", "192.0.2.1, 10.0.0.2", "wss", "192.0.2.1 https"},
		{"10.0.0.1", "6.6.6.6, 10.9.9.9", "", "10.9.9.9 "},
		{"10.0.0.1", "6.6.6.6, unknown", "", "10.0.0.1 "},
		{"10.0.0.1", "6.6.6.6,", "", "10.0.0.1 "},
		{"10.0.0.1", "192.0.2.1:4000", "", "192.0.2.1 "},
		{"10.0.0.1", "[2001:db8::1]:4000", "", "2001:db8::1 "},
		{"10.0.0.1", "fe80::1%<b>", "", "fe80::1 "},
		{"10.0.0.1", "192.0.2.1, ::ffff:10.0.0.2", "", "192.0.2.1 "},
	} {
		visitor, scheme := list.Visitor(netip.MustParseAddr(c.peer), strings.Split(c.addresses, ";"), strings.Split(c.schemes, ";"))
		if got := fmt.Sprint(visitor, " ", scheme); got != c.want {
			t.Errorf("%v: got %q", c, got)
		}
	}
}
