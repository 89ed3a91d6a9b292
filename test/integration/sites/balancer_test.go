package sites

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/pebble"
)

// blocks returns the code blocks of a page below docs that have a language.
func blocks(t *testing.T, page, language string) (all []string) {
	text, err := os.ReadFile("../../../docs/" + page)
	must(t, err)
	for _, found := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		all = append(all, found[1])
	}
	return all
}

// TestBetweenProxies runs the docs' own examples: HAProxy in front of two agents in both forms, and Caddy behind them. Only one agent
// runs tasks. The test then reads the request log, and moves the name to another team.
func TestBetweenProxies(t *testing.T) {
	testenv.NeedProgram(t, "haproxy")
	testenv.NeedProgram(t, "caddy")
	testenv.NeedProgram(t, "openssl")
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		buildApp(t, n)
		acme := pebble.Start(t, pebble.Options{IP: netns.ObserverIP, DNSPort: 53})
		n.Client.Sh("mount --bind " + n.Write("resolv.conf", "nameserver "+netns.ObserverIP) + " /etc/resolv.conf")
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2, MasterFlags: acme.Flags()})
		admin, shop, blog := n.Client.Shell(), c.AddTeam(n.Client, "shop"), c.AddTeam(n.Client, "blog")
		front := n.AddHost("front", 64)
		acme.SetRecords(shopHost, front.IP)
		front.Sh(fmt.Sprintf("cd %s; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=front "+
			"-keyout key.pem -out chain.pem 2>&1; cat chain.pem key.pem >sites.pem", n.Dir))
		local := strings.NewReplacer("10.0.0.1", c.Agents[0].IP, "10.0.0.2", c.Agents[1].IP, "10.0.0.5", front.IP, "/etc/haproxy", n.Dir)
		var haproxy *netns.Process
		useExample := func(i int) {
			if haproxy != nil {
				haproxy.Signal(syscall.SIGKILL)
				haproxy.Wait()
			}
			for _, h := range c.Agents {
				h.Kill()
				h.StartWith("--" + local.Replace(strings.TrimSpace(blocks(t, "guides/https.md", "ini")[i])))
			}
			n.Until("the agents are back", func() bool { return c.Active(c.Agents...) })
			haproxy = front.Spawn("haproxy", "-f", n.Write("haproxy.cfg", local.Replace(blocks(t, "guides/https.md", "haproxy")[i])))
		}
		await := func(sh netns.Shell, line string, patterns ...string) (out string) {
			t.Helper()
			n.Until(fmt.Sprintf("`%s` prints %q", line, patterns), func() bool {
				last := out
				if out, _ = sh.Run(line); out != last {
					t.Logf("%s\n%s", line, out)
				}
				for _, p := range patterns {
					if !regexp.MustCompile("(?m)" + p).MatchString(out) {
						return false
					}
				}
				return true
			})
			return out
		}
		deploy := func(more string) {
			place := fmt.Sprintf(`deploy: {update_config: {monitor: 1ms}, placement: {constraints: ["node.hostname == %s"]}}`, c.Agents[0].Name)
			n.Write("shop.yaml", fmt.Sprintf(`name: shop
services:
  web: {image: "%[1]s", command: /app, restart: always, volumes: ["./app:/app:ro"], environment: {GREETING: web}, %[2]s}
  api: {image: "%[1]s", command: /app, restart: always, volumes: ["./app:/app:ro"], environment: {GREETING: api}, %[2]s}
  caddy:
    {image: "%[1]s", command: /host/usr/bin/caddy run --config /Caddyfile, x-mezzo: {https: "%[3]s:8080"%[4]s}, %[2]s,
     volumes: ["./Caddyfile:/Caddyfile:ro", "/usr/bin:/host/usr/bin:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]}
`, n.Busybox(), place, shopHost, more))
			admin.Succeeds("mezzo up --team shop -f shop.yaml")
		}
		curl := fmt.Sprintf("curl -skL --resolve %s:80:%s --resolve %[1]s:443:%[2]s -H 'X-Forwarded-For: 6.6.6.6' %[1]s", shopHost, front.IP)
		visitor := regexp.QuoteMeta(n.Client.IP)

		useExample(0)
		n.Write("Caddyfile", blocks(t, "guides/https.md", "caddyfile")[0])
		deploy("")
		await(shop, "mezzo sites", "valid until") // the challenge has passed HAProxy
		for i := range 2 {
			if i > 0 {
				useExample(i)
			}
			await(shop, curl+"/api/; "+curl+"/", `^api https \[`+visitor+", ", `^web https \[`+visitor+", ")
			line := fmt.Sprintf(` %s GET %s/form%d 404 [0-9.]+ms shop\.caddy\.1\.\w+$`, visitor, shopHost, i)
			visit := fmt.Sprintf("%s/form%d?token=secret --proto-default https; ", curl, i) // a redirect would take every other turn
			log := await(shop, visit+visit+visit+"mezzo logs --requests caddy", c.Agents[0].Name+line, c.Agents[1].Name+line)
			if strings.Contains(log, "secret") || strings.Contains(log, "health") {
				t.Errorf("the log has a query, or a health check:\n%s", log)
			}
		}

		follower := shop.SpawnMezzo("logs", "--errors", "-f", shopHost)
		shop.Succeeds("mezzo stop shop/caddy")
		n.Until("the follower prints an error", func() bool {
			shop.Run(curl + "/stopped")
			return strings.Contains(follower.Output(), "/stopped 503")
		})
		follower.Signal(syscall.SIGKILL)
		admin.Succeeds("mezzo logs --errors -o json "+shopHost, `"error":"no backend is ready"`)
		blog.Fails("mezzo logs --requests " + shopHost)
		for _, level := range []string{"viewer", "operator"} {
			c.AddUser(n.Client, level, "--access="+level, "--no-team").Fails("mezzo logs --requests "+shopHost, "may not")
		}

		deploy(", request_log: false")
		n.Until("the log no longer names visitors", func() bool {
			return !strings.Contains(shop.Succeeds("mezzo logs --requests shop", "is off", "no backend is ready"), n.Client.IP)
		})

		admin.Succeeds("mezzo acl allow '*' use_host archives; mezzo acl allow team:blog publish_hosts " + shopHost)
		admin.Succeeds(up(n, "other", "other", https("other.localhost", 1)) + " --team blog") // it keeps the proxies running
		admin.Succeeds("mezzo down --team shop shop")
		await(admin, "mezzo sites release "+shopHost, "is free")
		blog.Succeeds(up(n, "blog", "blog", https(shopHost, 1)))
		log := await(blog, curl+"/new; mezzo logs --requests blog", "/new 404")
		if strings.Contains(log, " GET "+shopHost+" 503") { // the old errors have lost their paths
			t.Errorf("the new owner reads the old one's log:\n%s", log)
		}
		shop.Fails("mezzo logs --requests " + shopHost)

		c.Agents[1].Kill()
		blog.Fails("mezzo logs --requests blog", "the log is incomplete")
	})
}
