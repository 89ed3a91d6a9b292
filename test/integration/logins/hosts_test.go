package logins

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// TestSeveralHosts follows logins and rules through the life of a closed cluster: they reach followers and
// agents, a replacement master knows them whatever its own files say, and they hold after a loss of power
// even while no master leads.
func TestSeveralHosts(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		acls := writeFile(t, filepath.Join(n.Dir, "acls"),
			`{"get_endpoints": [{"principals": {"type": "NONE"}, "paths": {"values": ["/system/stats"]}}]}`)
		c := netns.StartCluster(n, netns.Options{Agents: 1, DiskMiB: 512, MasterFlags: []string{"--acls=" + acls}})
		agent := c.Agents[0]
		everywhere := append(slices.Clone(c.Masters), agent)
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true}}
		url := func(h *netns.Host, path string) string {
			if h == agent {
				return "https://" + h.IP + ":5051" + path
			}
			return "https://" + h.IP + ":5050" + path
		}
		// await waits until each host answers with the status. Followers serve all paths that it is used for.
		await := func(what string, hosts []*netns.Host, a auth, path string, want int) {
			t.Helper()
			for _, h := range hosts {
				n.Until(h.Name+": "+what, func() bool {
					status, _ := a.try(t, client, url(h, path), "")
					return status == want
				})
			}
		}
		login := func(a auth) auth {
			t.Helper()
			status, text := a.try(t, client, url(c.Leader(), "/login"), "{}")
			if status != http.StatusOK {
				t.Fatalf("log in: %d %s", status, text)
			}
			return auth("Bearer " + field(t, text, "token"))
		}

		const chosen = "a-chosen-secret"
		n.Client.Sh("echo " + chosen + " | '" + native.Binary(t) + "' user add ann --access=viewer --secret-stdin --master=" + c.MasterList)
		generated := strings.TrimSpace(c.Mezzo("user", "add", "bob", "--access=viewer", "-o", "json"))
		ann, bob := basic("ann", chosen), basic("bob", field(t, generated, "secret"))
		await("a chosen secret works", everywhere, ann, "/metrics", http.StatusOK)
		await("a generated secret works", everywhere, bob, "/metrics", http.StatusOK)
		annToken, bobToken := login(ann), login(bob)
		c.Mezzo("acl", "deny", "ann", "view_flags")
		c.Mezzo("user", "rm", "bob")
		checkRules := func(hosts ...*netns.Host) {
			t.Helper()
			await("the token works", hosts, annToken, "/metrics", http.StatusOK)
			await("the rule applies", hosts, annToken, "/flags", http.StatusForbidden)
			await("the masters' --acls applies", hosts, annToken, "/system/stats", http.StatusForbidden)
			await("the removed login's token has ended", hosts, bobToken, "/metrics", http.StatusUnauthorized)
		}
		checkRules(everywhere...)

		// No disk has a secret, and the agent's has no hash.
		forbidden := regexp.MustCompile(chosen + "|" + c.Secret + "|" + field(t, generated, "secret") + `|argon2|sha256\$`)
		search := func(h *netns.Host, dir string) {
			testenv.Files(t, h.Path(h.WorkDir()+dir), func(path string, content []byte) {
				if forbidden.Match(content) {
					t.Errorf("%s stores a secret or a readable hash in %s", h, path)
				}
			})
		}
		for _, h := range everywhere {
			search(h, "/identity")
		}
		for _, m := range c.Masters {
			search(m, "/log")
		}

		// A master loses its disk. Its replacement has no --acls, and an old file that lists only bob.
		replaced := netns.Without(c.Masters, c.Leader())[0]
		replaced.Kill()
		replaced.Sh("rm -rf " + replaced.WorkDir())
		old := writeFile(t, filepath.Join(n.Dir, "old"), "bob old-secret\n")
		args := slices.DeleteFunc(slices.Clone(c.MasterArgs), func(arg string) bool {
			return strings.HasPrefix(arg, "--credentials=") || strings.HasPrefix(arg, "--acls=")
		})
		replaced.Start(append(args, "--credentials="+old)...)
		await("the replacement knows the imported login", []*netns.Host{replaced}, basic(netns.Principal, c.Secret), "/metrics", http.StatusOK)
		n.Until("the replacement has reported its file", func() bool { return strings.Contains(replaced.Log(), "the account bob was removed") })
		await("the old file does not bring bob back", everywhere, basic("bob", "old-secret"), "/metrics", http.StatusUnauthorized)
		checkRules(everywhere...)

		// All hosts lose power, and only the replacement and the agent come back.
		n.Until("the agent has saved the last change", func() bool {
			return strings.Contains(agent.Sh("cd "+agent.WorkDir()+"/identity; cat access.json; sync ."), `"bob":{"generation"`) &&
				strings.Contains(agent.Sh("cat "+agent.WorkDir()+"/identity/access.json"), "view_flags")
		})
		for _, h := range everywhere {
			h.PowerOff()
		}
		for _, h := range []*netns.Host{replaced, agent} {
			h.Boot()
			h.Start()
		}
		checkRules(replaced, agent)
		await("a master without a quorum checks secrets", []*netns.Host{replaced, agent}, ann, "/metrics", http.StatusOK)
	})
}
