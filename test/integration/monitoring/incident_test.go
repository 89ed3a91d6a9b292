package monitoring

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// troubled is the project of the team eng. It has the names that alerts_test.yml uses, and the admin's team has a project shop too.
// Its site answers 200 for /, and 500 for /cgi-bin/fail. Its job hangs until the file /data/repaired exists.
const troubled = `
services:
  web:
    image: %[1]s
    entrypoint:
      - sh
      - -c
      - |
        mkdir -p /tmp/cgi-bin; echo hi >/tmp/index.html
        printf '#!/bin/sh\necho HTTP/1.0 500 Broken; echo\n' >/tmp/cgi-bin/fail; chmod +x /tmp/cgi-bin/fail
        httpd -f -v -p 80 -h /tmp
    stop_grace_period: 1s
    x-mezzo: {https: "shop.localhost:80"}
    deploy: &small {resources: {limits: {memory: 32M}}, update_config: {monitor: 200ms}}
  db: &idle
    image: %[1]s
    entrypoint: [sleep, "100000"]
    restart: always
    stop_grace_period: 1s
    deploy: *small
  worker: *idle
  nightly:
    image: %[1]s
    entrypoint: [sh, -c, 'until [ -e /data/repaired ]; do sleep 0.2; done']
    volumes: ["data:/data"]
    x-mezzo: {schedule: "@every 4s"}
    deploy: {resources: {limits: {memory: 32M}}}
volumes:
  data: {}
`

// chat is a receiver of Slack's messages.
type chat struct {
	mu    sync.Mutex
	texts []string
}

func (r *chat) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var message struct{ Attachments []struct{ Text string } }
	if err := json.NewDecoder(request.Body).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range message.Attachments {
		r.texts = append(r.texts, a.Text)
	}
	fmt.Fprint(w, "ok")
}

func (r *chat) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.texts, "\n")
}

// incident is a team with problems, whose alerts reach a chat through Alertmanager.
type incident struct {
	*cluster
	p              prometheus
	team, operator netns.Shell
	chat           *chat
}

// testIncident causes a hung job, an unprotected volume and a broken site. An operator outside the team then runs the commands of the
// alerts that arrive, and those of all other rules.
func testIncident(t *testing.T, c *cluster, p prometheus) *incident {
	in := &incident{cluster: c, p: p, chat: &chat{}}
	in.startAlertmanager(t)
	in.team, in.operator = c.AddTeam(c.Client, "eng"), c.AddUser(c.Client, "oncall", "--access=operator", "--team=default")
	c.secrets["eng"] = in.team.Secret
	c.Mezzo("acl", "allow", "team:eng", "publish_hosts", "shop.localhost")
	c.Mezzo("acl", "allow", "eng", "use_host", "archives")
	in.team.Succeeds("mezzo up -p shop -f " + c.Write("eng/compose.yaml", fmt.Sprintf(troubled, c.image)))
	in.team.Succeeds("mezzo volumes protect --off shop_data")

	c.Until("the site works", func() bool { return in.visit("/") == http.StatusOK })
	p.await(c, `mezzo_site_requests_total{code="500"} == 0`)
	for range 8 {
		c.Until("the site fails", func() bool { return in.visit("/cgi-bin/fail") == http.StatusInternalServerError })
	}
	in.team.Succeeds("mezzo kill shop/worker")
	c.Until("the worker has a previous task", func() bool {
		_, ok := in.team.Run("mezzo logs --previous shop/worker")
		return ok
	})
	for _, text := range []string{
		"shop/nightly of team eng has not succeeded", "volume shop_data of team eng are turned off", "shop.localhost of team eng answers",
	} {
		c.Until("the chat has "+text, func() bool { return strings.Contains(in.chat.text(), text) })
	}
	in.team.Succeeds("mezzo services", "overdue", "has been active since")
	in.checkSiteCounters(t)
	in.Until("a follower repeats the agent's counter", func() bool {
		text := in.scrape("eng", netns.Without(in.Masters, in.Leader())[0], "/services/metrics?mezzo_key=none")
		return regexp.MustCompile(`\nmezzo_site_requests_total\{agent="a1",.*code="500".*\} 8\n`).MatchString(text)
	})
	for user, want := range map[string]bool{"eng": true, "bob": false} {
		if text := c.scrape(user, c.agent(), "/metrics"); text == "" || strings.Contains(text, "shop.localhost") != want {
			t.Errorf("%s should see the site's series: %v\n%s", user, want, text)
		}
	}
	promtool(t, c.scrape("prometheus", c.agent(), "/metrics"), "check", "metrics")
	in.runCommands(t, in.chat.text()+read(t, shipped+"alerts_test.yml"))
	return in
}

// startAlertmanager starts Alertmanager with the shipped configuration, and lets the rules fire without their waits.
func (in *incident) startAlertmanager(t *testing.T) {
	receiver := testenv.NewServer(t, in.chat)
	t.Cleanup(receiver.Close)
	in.Write("chat.url", receiver.URL+"\n")
	config := strings.NewReplacer("/etc/prometheus", in.Dir, "5s", "1s", "1m", "1s").Replace(read(t, shipped+"alertmanager.yml"))
	p := in.Client.Spawn("prometheus-alertmanager", "--config.file="+in.Write("alertmanager.yml", config),
		"--storage.path="+in.Dir+"/alertmanager", "--web.listen-address=127.0.0.1:9093", "--cluster.listen-address=")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("Alertmanager: %s\nThe chat: %s", p.Output(), in.chat.text())
		}
	})
	in.Until("Alertmanager is ready", func() bool { return fetch("http://127.0.0.1:9093/-/ready") != "" })
	rules := regexp.MustCompile(`(?m)^ *for: .*\n`).ReplaceAllString(read(t, shipped+"alerts.yml"), "")
	in.Write("alerts.yml", strings.ReplaceAll(rules, "overdue[1m]", "overdue[10s]"))
	in.Client.Run("curl", "-fsS", "-XPOST", string(in.p)+"/-/reload")
}

// visit returns the status of a page of the site, or 0.
func (in *incident) visit(path string) int {
	transport := &http.Transport{TLSClientConfig: &tls.Config{ServerName: "shop.localhost", InsecureSkipVerify: true}, DisableKeepAlives: true}
	request, _ := http.NewRequest(http.MethodGet, "https://"+in.agent().IP+path, nil) // the URL is valid
	request.Host = "shop.localhost"
	resp, err := (&http.Client{Timeout: testenv.Timeout, Transport: transport}).Do(request)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// checkSiteCounters checks that Prometheus has each error and each gauge once, and has never seen a counter fall.
func (in *incident) checkSiteCounters(t *testing.T) {
	t.Helper()
	in.p.await(in.cluster, `sum(mezzo_site_requests_total{team="eng",project="shop",service="web",code="500"}) == 8`)
	in.p.await(in.cluster, `sum(mezzo_site_request_duration_seconds_count) == sum(mezzo_site_requests_total)`)
	in.p.await(in.cluster, `sum(resets(mezzo_site_requests_total[1h])) == 0`)
	in.p.await(in.cluster, `sum(mezzo_service_replicas_desired{team="eng",service="web"}) == 1`)
}

// runCommands runs each command in a text as the operator, unless the text leaves it to an admin.
func (in *incident) runCommands(t *testing.T, text string) {
	var commands []string
	for _, match := range regexp.MustCompile("(An admin then runs )?`(mezzo [^`]*)`").FindAllStringSubmatch(text, -1) {
		if match[1] == "" {
			commands = append(commands, match[2])
		}
	}
	slices.Sort(commands)
	for _, command := range slices.Compact(commands) {
		if out, ok := in.operator.Run(command); !ok {
			t.Errorf("the operator can't run %s:\n%s", command, out)
		}
	}
}

// testRecovery checks that the counters and the overdue job have survived a failover, and that a success brings the all-clear.
func (in *incident) testRecovery(t *testing.T) {
	in.p.await(in.cluster, `count(up{job="mezzo-services"} == 1) == 2`)
	in.checkSiteCounters(t)
	in.p.await(in.cluster, `mezzo_job_overdue{service="nightly"} == 1`)
	in.Until("the chat has the lost master", func() bool { return strings.Contains(in.chat.text(), "can't be scraped") })
	in.runCommands(t, in.chat.text())
	in.Until("the job is repaired", func() bool {
		in.team.Run("mezzo exec shop/nightly touch /data/repaired")
		out, ok := in.team.Run("mezzo queue shop/nightly")
		return ok && strings.Contains(out, "succeeded")
	})
	in.p.await(in.cluster, `time() - mezzo_job_last_success_timestamp_seconds{service="nightly"} < 3600`)
	in.Until("the chat has the all-clear", func() bool { return strings.Contains(in.chat.text(), "Resolved: shop/nightly of team eng has not") })
}
