package images

import (
	"context"
	"net/http/httptrace"
	"net/netip"
	"testing"

	"mezzo/api/network/reach"
)

// A test must not connect to these addresses, so this one calls the hook that every connection of a pull passes.
func TestPullReachesNoMetadataService(t *testing.T) {
	t.Parallel()
	opened := reach.Rule{Target: reach.Target{Range: netip.MustParsePrefix("169.254.1.1/32")}, Allow: true}
	for _, c := range []struct {
		to      string
		rules   reach.Rules
		refused bool
	}{
		{to: "169.254.169.254:80", refused: true},
		{to: "[::ffff:169.254.169.254]:80", refused: true},
		{to: "[fe80::1%eth0]:80", refused: true},
		{to: "169.254.169.254:80", rules: reach.Rules{Open: true}},
		{to: "169.254.1.1:80", rules: reach.Rules{List: []reach.Rule{opened}}},
		{to: "192.0.2.1:443", rules: reach.Rules{List: []reach.Rule{{Allow: false}}}},
	} {
		ctx, cancel := outside(withReach(t.Context(), c.rules), nil)
		httptrace.ContextClientTrace(ctx).ConnectStart("tcp", c.to)
		if err := context.Cause(ctx); (err != nil) != c.refused {
			t.Errorf("%s with %+v: %v", c.to, c.rules, err)
		}
		cancel()
	}
}
