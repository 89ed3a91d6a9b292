package access_test

import (
	"net/netip"
	"testing"
)

// TestMountingDoesNotOpenNFS checks that no team reaches a server that a rule lets one team mount, also on another port.
func TestMountingDoesNotOpenNFS(t *testing.T) {
	p := policyOf("allow team:shop use_host nfs:10.0.0.5:/a", "allow team:shop use_host nfs:10.0.0.6:2050:/a")
	for _, team := range []string{"shop", "ads"} {
		for to, want := range map[string]bool{"10.0.0.5:2049": false, "10.0.0.6:2050": false, "10.0.0.5:2050": true} {
			if got := p.Reach(team, "team:"+team).Decide(netip.MustParseAddrPort(to), false); got.Allow != want {
				t.Errorf("%s to %s: got %+v", team, to, got)
			}
		}
	}
}
