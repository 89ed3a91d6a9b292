package monitoring

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

const shipped = "../../../packaging/monitoring/"

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	cmd := exec.Command("promtool", args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", args, err, out)
	}
}

// TestRules runs the tests of the alert rules. Each rule must have one, and the page must show the shipped configuration.
func TestRules(t *testing.T) {
	testenv.NotShort(t, "needs promtool")
	testenv.NeedProgram(t, "promtool")
	promtool(t, "", "test", "rules", shipped+"alerts_test.yml")
	tests, page := read(t, shipped+"alerts_test.yml"), read(t, "../../../docs/operation/monitoring.md")
	for _, match := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(read(t, shipped+"alerts.yml"), -1) {
		if !strings.Contains(tests, "- alertname: "+match[1]+"\n") || !strings.Contains(page, match[1]) {
			t.Errorf("%s has no test, or is not in docs/operation/monitoring.md", match[1])
		}
	}
	_, config, _ := strings.Cut(read(t, shipped+"prometheus.yml"), "\n")
	config, _, _ = strings.Cut(config, "  # The metrics of all teams' services.") // that job has its own page
	if !strings.Contains(page, config) {
		t.Error("docs/operation/monitoring.md does not show prometheus.yml")
	}
}

func (c *cluster) agent() *netns.Host { return c.Agents[0] }

// scrape returns a page of a host as a user sees it, or "".
func (c *cluster) scrape(user string, h *netns.Host, path string) string {
	port := "5050"
	if slices.Contains(c.Agents, h) {
		port = "5051"
	}
	client := &http.Client{Timeout: testenv.Timeout, Transport: &http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true}}
	return bodyOf(client.Get(fmt.Sprintf("https://%s@%s:%s%s", url.UserPassword(user, c.secrets[user]), h.IP, port, path)))
}

// testLint checks each page with promtool, once it has the series of a service. The docs must list what Mesos lacks.
func testLint(t *testing.T, c *cluster) {
	follower := func() *netns.Host { return netns.Without(c.Masters, c.Leader())[0] }
	page := read(t, "../../../docs/operation/monitoring.md") + read(t, "../../../docs/reference/services.md")
	for _, tc := range []struct {
		host          func() *netns.Host // the leader may change on a loaded machine
		path, pattern string
	}{
		{c.Leader, "/metrics", `mezzo_service_memory_working_set_bytes{project="shop",service="web",team="default"} [1-9]`},
		{c.Leader, "/services/metrics?team=*", "mezzo_job_last_run_failed{"},
		{follower, "/metrics", "mezzo_log_healthy 1"},
		{c.agent, "/metrics?min_task_age=0s", `mezzo_task_cpu_seconds_total{.*project="shop",service="web",task=".*"} [\d.]*[1-9]`},
	} {
		var text string
		c.Until(tc.path+" has "+tc.pattern, func() bool {
			text = c.scrape("prometheus", tc.host(), tc.path)
			return regexp.MustCompile(tc.pattern).MatchString(text)
		})
		promtool(t, text, "check", "metrics")
		for _, m := range regexp.MustCompile(`# HELP (mezzo_(?:task|service|log|certificate|omitted)_\w+) (.*)`).FindAllStringSubmatch(text, -1) {
			if !strings.Contains(page, "| `"+m[1]+"` | "+m[2]+" |") {
				t.Errorf("the docs lack | `%s` | %s |", m[1], m[2])
			}
		}
	}
}

// testTenants checks which callers see the series of the admin's service.
func testTenants(t *testing.T, c *cluster) {
	for _, host := range []func() *netns.Host{c.Leader, c.agent} {
		h := host()
		if text := c.scrape("stranger", h, "/metrics"); text != "" {
			t.Errorf("%s serves metrics without a login", h)
		}
		var text string
		c.Until("bob may read the totals of "+h.Name, func() bool {
			text = c.scrape("bob", host(), "/metrics?min_task_age=0s")
			return strings.Contains(text, "_tasks_running 1\n")
		})
		if leak := regexp.MustCompile(`.*("shop"|default"|framework_id=).*`).FindString(text); leak != "" {
			t.Errorf("%s shows bob %s", h, leak)
		}
	}
	if text := c.scrape("prometheus", c.Agents[0], "/metrics?min_task_age=24h"); text == "" || strings.Contains(text, "mezzo_task_") {
		t.Errorf("a young task has series:\n%s", text)
	}
}

// prometheus is the URL of a running Prometheus.
type prometheus string

// startPrometheus follows docs/operation/monitoring.md, with the test's own hosts and paths, and with shorter times.
func startPrometheus(t *testing.T, c *cluster) prometheus {
	c.Write("alerts.yml", read(t, shipped+"alerts.yml"))
	c.Write("mezzo.secret", c.secrets["prometheus"]+"\n")
	c.Write("mezzo.crt", c.Masters[0].Run("cat", c.Masters[0].WorkDir()+"/identity/authority.crt"))
	config := strings.NewReplacer(
		"/usr/share/mezzo/monitoring", c.Dir, "/etc/prometheus", c.Dir, "15s", "2s", "30s", "0s",
		`"h1:`, `"m1:`, `"h2:`, `"m2:`, `"h3:`, `"m3:`, `"h4:5051", "h5:5051"`, `"`+c.Agents[0].IP+`:5051"`,
	).Replace(read(t, shipped+"prometheus.yml"))
	p := c.Client.Spawn("prometheus", "--config.file="+c.Write("prometheus.yml", config), "--storage.tsdb.path="+c.Dir+"/tsdb",
		"--web.listen-address=127.0.0.1:9090", "--log.level=warn", "--web.enable-lifecycle")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("Prometheus: %s\n%s", p.Output(), fetch("http://127.0.0.1:9090/api/v1/targets"))
		}
	})
	return "http://127.0.0.1:9090"
}

// await waits until a query has a result.
func (p prometheus) await(c *cluster, query string) {
	c.Until("Prometheus has a result for "+query, func() bool {
		var answer struct{ Data struct{ Result []any } }
		err := json.Unmarshal([]byte(fetch(string(p)+"/api/v1/query?query="+url.QueryEscape(query))), &answer)
		return err == nil && len(answer.Data.Result) > 0
	})
}

// testDashboard checks that each query of the dashboard has data, and that each metric of the alert rules exists.
func testDashboard(t *testing.T, c *cluster, p prometheus) {
	p.await(c, "count(max_over_time(up[1h]) == 1) == 7")
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text := read(t, shipped+"dashboard.json")
	must(t, json.Unmarshal([]byte(text), &dashboard))
	queries := 0
	variables := strings.NewReplacer("$team", "default|eng", "$principal", "team:default", "$__rate_interval", "5m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			if !strings.Contains(target.Expr, "last_success") { // testRecovery causes the first success
				p.await(c, variables.Replace(target.Expr))
			}
			queries++
		}
	}
	if queries != strings.Count(text, `"expr"`) {
		t.Errorf("only %d queries of the dashboard were checked", queries)
	}
	for _, name := range regexp.MustCompile(`\b(mezzo|process)_\w+`).FindAllString(text+read(t, shipped+"alerts.yml"), -1) {
		if name != "mezzo_service_team_unknown" { // only a team that does not answer has it
			p.await(c, name)
		}
	}
	p.await(c, `count(89 < (mezzo_certificate_expiry_timestamp_seconds{certificate="machine"} - time()) / 86400 < 91) == 4`)
	p.await(c, `count(mezzo_log_replica_lag_entries == 0) == 3`)
	if rules := fetch(string(p) + "/api/v1/rules"); !strings.Contains(rules, `"health":"ok"`) || strings.Contains(rules, `"health":"err"`) {
		t.Errorf("the rules: %s", rules)
	}
}

// testAlerts checks what Prometheus sees after a master was lost.
func testAlerts(c *cluster, p prometheus, lost *netns.Host) {
	p.await(c, `ALERTS{alertname="MezzoMasterDown",instance="`+lost.Name+`:5050"}`)
	p.await(c, `mezzo_log_replica_lag_entries{replica="`+lost.IP+`:5050"} > 0`)
	p.await(c, `count(up{job="mezzo-services"} == 1) == 2`)
}
