package pods

import (
	"net/http"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestAccountOfDriver checks that a driver can use up only its own team's limit on requests. The driver must not use up the limit
// of its creator's other teams, or that of the admin who created it. Locking the creator's login makes the driver's token invalid.
func TestAccountOfDriver(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		member, other := c.AddTeam(c.Client, "shop").With("MEZZO_TEAM=shop"), c.AddTeam(c.Client, "lab")
		c.Mezzo("team", "join", "lab", "shop")
		n.Busybox()
		member.Succeeds("mezzo image push busybox.tar box:1")
		shop, lab := fromKubeconfig(t, member, ""), fromKubeconfig(t, other, "")
		admin := shop
		admin.token, admin.user, admin.password = "", netns.Principal, c.Secret
		start := func(creator kube, name string) kube {
			creator.must(201, "POST pods", pod(name, "cat "+account+"token; echo ' end'; "+forever, "", `"serviceAccountName": "driver",`, ""))
			creator.token = strings.Fields(creator.await(200, "pods/"+name+"/log", " end"))[0]
			return creator
		}
		ofMember, ofAdmin := start(shop, "of-member"), start(admin, "of-admin")
		for name, pair := range map[string][2]kube{"another team": {ofMember, lab}, "the admin": {ofAdmin, admin}} {
			release := useUpRequests(pair[0])
			if status, text := pair[1].try("GET pods", ""); status != http.StatusOK {
				t.Errorf("%s has got the status %d: %s", name, status, text)
			}
			release()
			pair[0].await(200, "pods", "")
		}
		w := ofMember.watch("pods?watch=true")
		c.Mezzo("user", "lock", "shop")
		ofMember.await(401, "pods", "")
		c.Until("the watch has ended", w.hasEnded)
	})
}

// useUpRequests opens watches until the master refuses even a small one. A long URL counts as several requests.
func useUpRequests(k kube) (release func()) {
	var open []*http.Response
	for _, padding := range []string{strings.Repeat("&x="+strings.Repeat("x", 15<<10), 7), ""} {
		for {
			resp, err := k.open("GET configmaps?watch=true"+padding, "")
			if err != nil {
				k.t.Fatal(err)
			}
			if open = append(open, resp); resp.StatusCode != http.StatusOK {
				break
			}
		}
	}
	return func() {
		for _, resp := range open {
			resp.Body.Close()
		}
	}
}
