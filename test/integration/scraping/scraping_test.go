package scraping

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// serve is the command of a service that serves /metrics and /private at an address. Its metrics try to pose as another team's,
// as the cluster's, and as Prometheus's own.
const serve = `[sh, -c, 'cd /tmp; echo "secret 1" >private; printf "%%s\n" "orders{team=\"blog\",replica=\"7\"} 3 1000"
      "mezzo_master_elected 1" "up 5" >metrics; exec httpd -f -p %s']`

// shopFile has a service that only its own localhost can reach, and one on the host's network.
var shopFile = `
x-base: &base {image: IMAGE, stop_grace_period: 0s}
services:
  web:
    <<: *base
    entrypoint: ` + fmt.Sprintf(serve, "127.0.0.1:9100") + `
    networks: [inner]
    labels: {prometheus.io/port: 9100}
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
  hosted:
    <<: *base
    entrypoint: ` + fmt.Sprintf(serve, "AGENT:9200") + `
    network_mode: host
    deploy: {labels: {prometheus.io/port: 9200}, update_config: {monitor: 100ms}}
  quiet:
    <<: *base
    entrypoint: ` + fmt.Sprintf(serve, "80") + `
    deploy: {update_config: {monitor: 100ms}}
networks:
  inner: {internal: true}
`

// blogFile has the same names, and services that declare the port of the other team's task, of the machine, and of nothing.
// One never answers.
var blogFile = `
x-base: &base {image: IMAGE, stop_grace_period: 0s, entrypoint: [sleep, "1000"], deploy: {update_config: {monitor: 100ms}}}
services:
  web:
    <<: *base
    entrypoint: ` + fmt.Sprintf(serve, "80") + `
    labels: {prometheus.io/scrape: "true"}
  neighbour: {<<: *base, network_mode: host, labels: {prometheus.io/port: 9200}}
  machine: {<<: *base, network_mode: host, labels: {prometheus.io/port: 9300}}
  closed: {<<: *base, labels: {prometheus.io/port: 9300}}
  hung: {<<: *base, entrypoint: [sh, -c, 'cd /tmp; mkfifo metrics; exec httpd -f'], labels: {prometheus.io/port: 80}}
`

const waitingFile = `
services:
  nowhere: {image: IMAGE, labels: {prometheus.io/port: 80}, deploy: {placement: {constraints: [node.hostname == none]}}}
`

type cluster struct {
	*netns.Cluster
	t *testing.T
}

func TestTwoTeams(t *testing.T) {
	testenv.NeedProgram(t, "prometheus")
	netns.Run(t, func(n *netns.Network) {
		c := cluster{netns.StartCluster(n, netns.Options{Agents: 1}), t}
		agent := c.Agents[0]
		var machineAsked atomic.Bool
		go http.Serve(agent.Listen(":9300"), http.HandlerFunc(func(http.ResponseWriter, *http.Request) { machineAsked.Store(true) }))

		shop, blog := c.AddTeam(c.Client, "shop"), c.AddTeam(c.Client, "blog")
		account := c.AddUser(c.Client, "prometheus", "--access=viewer", "--no-team")
		c.expect(account, c.Masters[0].IP+":5050/services/scrape-targets", http.StatusForbidden, "mezzo acl allow prometheus scrape_metrics")
		c.Mezzo("acl", "allow", "prometheus", "scrape_metrics")
		c.Mezzo("acl", "allow", "*", "use_host", "network")
		c.Mezzo("acl", "allow", "*", "use_host", "archives")
		filled := strings.NewReplacer("IMAGE", n.Busybox(), "AGENT", agent.IP)
		up := func(member netns.Shell, project, file string) *netns.Process {
			return member.SpawnMezzo("up", "-d", "-p", project, "-f", c.Write(member.Name+"/"+project+"/compose.yaml", filled.Replace(file)))
		}
		deployments := []*netns.Process{up(shop, "app", shopFile), up(blog, "app", blogFile)}
		up(blog, "big", waitingFile) // it waits in vain

		outside := n.AddHost("outside", 64)
		n.Cut([]*netns.Host{outside}, c.Agents)
		both := []prometheus{c.startPrometheus(c.Client, account, ""), c.startPrometheus(outside, account, "?via=leader")}
		c.await(deployments...)
		want := []string{
			"blog/app/closed.1 0", "blog/app/hung.1 0", "blog/app/machine.1 0", "blog/app/neighbour.1 0", "blog/app/web.1 1",
			"blog/big/nowhere.1 0", "shop/app/hosted.1 1", "shop/app/web.1 1", "shop/app/web.2 1",
		}
		for _, p := range both {
			p.await(`up{job="mezzo-replicas"}`, want...)
			p.await(`orders`, "blog/app/web.1 3", "shop/app/hosted.1 3", "shop/app/web.1 3", "shop/app/web.2 3")
			p.await(`{job="mezzo-replicas",__name__=~"mezzo_.*|secret"}`)
		}
		c.testPermission(account, shop, blog)

		// The next leader lists what changes after the failover, although Prometheus keeps the list of the dead one.
		c.Leader().Kill()
		c.Leader()
		c.Until("the agent is back", func() bool { return c.Active(agent) })
		changed := strings.NewReplacer("replicas: 2", "replicas: 3", "port: 9200", "port: 9201").Replace(shopFile)
		c.await(up(shop, "app", changed))
		want = append(want, "shop/app/web.3 1")
		want[slices.Index(want, "shop/app/hosted.1 1")] = "shop/app/hosted.1 0"
		for _, p := range both {
			p.await(`up{job="mezzo-replicas"}`, want...)
			p.await(`min_over_time(up{team="shop",service="web",replica="1"}[5s])`, "shop/app/web.1 1") // no old target shares the series
		}

		// The dead leader's list still has the replica that is removed now.
		blog.Succeeds("mezzo down big")
		for _, p := range both {
			p.await(pageAlert(t), "blog/app/closed.1 0", "blog/app/hung.1 0", "blog/app/machine.1 0", "blog/app/neighbour.1 0", "shop/app/hosted.1 0")
		}

		agent.Kill()
		for _, p := range both {
			p.await(`max by (team, project, service, replica) (up{team="blog",service="web"})`, "blog/app/web.1 0")
		}
		if machineAsked.Load() {
			t.Error("a scrape has reached a port of the machine")
		}
	})
}

// pageAlert returns the query that docs/operation/scraping.md recommends as an alert.
func pageAlert(t *testing.T) string {
	page, err := os.ReadFile("../../../docs/operation/scraping.md")
	if err != nil {
		t.Fatal(err)
	}
	_, query, _ := strings.Cut(string(page), "on this:\n\n")
	query, _, _ = strings.Cut(query, "\n\n")
	return query
}

// testPermission checks what accounts get at the agent, at the leader, and through a follower.
func (c cluster) testPermission(account, shop, blog netns.Shell) {
	follower := netns.Without(c.Masters, c.Leader())[0].IP + ":5050"
	const web = "?team=shop&project=app&service=web&replica=1"
	for _, at := range []string{c.Agents[0].IP + ":5051/task/metrics", c.Leader().IP + ":5050/services/scrape", follower + "/services/scrape"} {
		c.expect(shop, at+web, http.StatusOK, "orders")
		c.expect(account, at+web+"&path=/private&port=80", http.StatusOK, "orders")
		c.expect(account, at+"?team=shop&project=app&service=quiet&replica=1", http.StatusNotFound, "")
		c.expect(blog, at+web, http.StatusForbidden, "not a member")
		c.expect(netns.Shell{Name: "prometheus", Secret: "wrong"}, at+web, http.StatusUnauthorized, "")
	}
	list := c.expect(blog, follower+"/services/scrape-targets?via=lb.example:443", http.StatusOK, `["lb.example:443"]`)
	if strings.Contains(list, "shop") {
		c.t.Errorf("a member sees another team's targets: %s", list)
	}
	c.expect(blog, follower+"/services/scrape-targets?team=shop", http.StatusForbidden, "")
	c.expect(blog, follower+"/services/scrape-targets?via=a/b:1", http.StatusBadRequest, "HOST:PORT")
	account.Fails("mezzo --team shop port-forward app/web.1 :9100", "may not")
}

// await waits for commands, which must succeed.
func (c cluster) await(commands ...*netns.Process) {
	for _, p := range commands {
		if p.Wait() != 0 {
			c.t.Fatal(p.Output())
		}
	}
}

// expect sends a GET until its answer has a status and a text, and returns the body. A loaded machine may change its leader.
func (c cluster) expect(as netns.Shell, where string, status int, text string) (body string) {
	c.Until(fmt.Sprintf("%s gets %d and %q from %s", as.Name, status, text, where), func() bool {
		var got int
		got, body = c.get("https://" + url.UserPassword(as.Name, as.Secret).String() + "@" + where)
		if got != status {
			c.Logf("%d %.300s", got, body)
		}
		return got == status && strings.Contains(body, text)
	})
	return body
}

func (c cluster) get(url string) (status int, body string) {
	client := &http.Client{
		Timeout: testenv.Timeout, Transport: &http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Get(url)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the callers check the text
	return resp.StatusCode, string(text)
}

// prometheus is a running Prometheus.
type prometheus struct {
	cluster
	url string
}

// startPrometheus follows docs/operation/scraping.md, with the test's own hosts and paths, and with shorter times.
func (c cluster) startPrometheus(on *netns.Host, account netns.Shell, query string) prometheus {
	shipped, err := os.ReadFile("../../../packaging/monitoring/prometheus.yml")
	if err != nil {
		c.t.Fatal(err)
	}
	dir := c.Dir + "/prometheus-" + on.Name
	c.Write("prometheus-"+on.Name+"/mezzo.secret", account.Secret+"\n")
	c.Write("prometheus-"+on.Name+"/mezzo.crt", c.Mezzo("context", "ca"))
	config := strings.NewReplacer(
		"/usr/share/mezzo/monitoring/alerts.yml", "", "/etc/prometheus", dir, "15s", "2s", `scrape-targets"`, "scrape-targets"+query+`"`,
		"h1:", "m1:", "h2:", "m2:", "h3:", "m3:", `"h4:5051", "h5:5051"`, `"`+c.Agents[0].IP+`:5051"`,
	).Replace(string(shipped))
	process := on.Spawn("prometheus", "--config.file="+c.Write("prometheus-"+on.Name+"/prometheus.yml", config), "--storage.tsdb.path="+dir+"/tsdb",
		"--web.listen-address="+on.IP+":9090", "--log.level=warn")
	p := prometheus{c, "http://" + on.IP + ":9090"}
	c.t.Cleanup(func() {
		if c.t.Failed() {
			c.t.Logf("Prometheus on %s: %s", on, process.Output())
		}
	})
	return p
}

// await waits until the result of a query is want. Each element is "TEAM/PROJECT/SERVICE.REPLICA VALUE", and they are sorted.
func (p prometheus) await(query string, want ...string) {
	var previous []string
	p.Until(fmt.Sprintf("%s answers %s with %q", p.url, query, want), func() bool {
		var answer struct {
			Data *struct {
				Result []struct {
					Metric struct{ Team, Project, Service, Replica string }
					Value  [2]any
				}
			}
		}
		_, body := p.get(p.url + "/api/v1/query?query=" + url.QueryEscape(query))
		if json.Unmarshal([]byte(body), &answer) != nil || answer.Data == nil {
			return false
		}
		var got []string
		for _, r := range answer.Data.Result {
			got = append(got, fmt.Sprintf("%s/%s/%s.%s %s", r.Metric.Team, r.Metric.Project, r.Metric.Service, r.Metric.Replica, r.Value[1]))
		}
		slices.Sort(got)
		if !slices.Equal(got, previous) {
			p.Logf("%s: %q", query, got)
		}
		previous = got
		return slices.Equal(got, want)
	})
}
