package hostile

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"testing"

	"mezzo/api/mezzo/accounts"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/test/harness/native"
)

// addTeam adds a team with one member, as root.
func addTeam(t *testing.T, c *native.Cluster, team, member string) {
	change := accounts.TeamChange{Do: accounts.Add, Name: team, Members: []string{member}}
	resp := post(t, c.Master+"/teams", asJSON, must(json.Marshal(change)))
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("add a team: %s: %s", resp.Status, must(io.ReadAll(resp.Body)))
	}
}

// plantServices submits a project for the victim's team. It has no replicas, so that it takes no offers that the test needs.
func (v *victim) plantServices() {
	v.operate(v.cluster.Master, `{"type": "PUT_SECRET", "put_secret": {"principal": %q, "name": %q, "value": "eA=="}}`,
		teams.Principal(v.known["team"]), v.new("the name of a team's secret"))
	v.known["project"], v.known["service"] = v.new("a project"), v.new("a service")
	volume := v.new("a service's volume")
	body := fmt.Sprintf(`{"team": %q, "project": {"name": %q, "volumes": [{"name": %q}], "services": [
		{"name": %q, "replicas": 0, "labels": {"traefik.http.routers.r.rule": %q},
		 "task": {"image": {"name": %q}, "command": [%q], "env": [{"name": "A", "value": %q}],
		          "mounts": [{"kind": "volume", "source": %[3]q, "target": "/v"}]}}]}}`,
		v.known["team"], v.known["project"], volume, v.known["service"], v.new("a Traefik label"),
		v.new("a service's image"), v.new("a service's command"), v.new("a service's variable"))
	v.submit(api.SubmitPath, body)

	// A run that no agent can hold. It waits, so its record and its row in /views last.
	v.known["run"] = v.new("a run's ID")
	v.submit(api.OneOffSubmitPath, fmt.Sprintf(`{"team": %q, "id": %q, "job": {"name": %q, "task": {
		"image": {"name": %q}, "command": [%q], "env": [{"name": "A", "value": %q}], "size": {"cpu_milli": 1000000},
		"mounts": [{"kind": "volume", "source": %q, "target": "/v"}]}}}`,
		v.known["team"], v.known["run"], v.new("a run's name"),
		v.new("a run's image"), v.new("a run's command"), v.new("a run's variable"), v.new("a run's volume")))
}

// submit posts a request that must succeed, as the victim.
func (v *victim) submit(path, body string) {
	resp := post(v.test, v.known["principal"]+":s@"+v.cluster.Master+path, asJSON, []byte(body))
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		v.test.Fatalf("submit: %s: %s", resp.Status, must(io.ReadAll(resp.Body)))
	}
}

// useServices uses each path of the API for services, with and without the victim's names.
func (p *prober) useServices(victim known) {
	for _, path := range []string{api.DrainPath, api.DrainProgressPath} {
		p.send(path, http.MethodGet, p.cluster.Master, path+"?agent="+victim["agent_id"], http.Header{}, nil)
	}
	for _, team := range []string{"", api.AllTeams, victim["team"]} {
		named := url.Values{"team": {team}, "project": {victim["project"]}, "service": {victim["service"]}, "replica": {"1"}}
		for _, query := range []string{"?team=" + team, "?" + named.Encode()} {
			for _, path := range []string{
				api.Path, api.VersionsPath, api.RunsPath, api.VolumesPath, api.TraefikPath, api.PrometheusPath, api.MetricsPath,
				api.TransfersPath, api.ReleasesPath, api.FailuresPath, api.CommandsPath, api.OneOffQueuesPath,
				api.ScrapeTargetsPath, api.ScrapePath,
				api.SnapshotsPath, api.OneOffHistoryPath, api.OversizedPath, api.OwnersPath, sites.Path, sites.LogPath,
			} {
				p.send(path, http.MethodGet, p.cluster.Master, path+query, http.Header{}, nil)
			}
		}
		for _, path := range []string{"/teams", "/whoami", api.Path, uploads.ListPath} {
			// A refusal may repeat the team. The transcript has no headers, so the query names it too.
			p.send(path, http.MethodGet, p.cluster.Master, path+"?"+team, http.Header{teams.Header: {team}}, nil)
		}
		p.readEvents(api.EventsPath + "?team=" + team)
		p.readEvents(api.WatchPath + "?team=" + team)
		run := "?" + url.Values{"team": {team}, "id": {victim["run"]}}.Encode()
		p.send(api.OneOffPath, http.MethodGet, p.cluster.Master, api.OneOffPath+run, http.Header{}, nil)
		p.send(api.OneOffEndsPath, http.MethodGet, p.cluster.Master, api.OneOffEndsPath+run, http.Header{}, nil)
		p.send(api.OneOffNextPath, http.MethodGet, p.cluster.Master, api.OneOffNextPath+run, http.Header{}, nil)
		p.send(api.OneOffPath, http.MethodGet, p.cluster.Master, api.OneOffPath+run+"&or_name=true", http.Header{}, nil)
		p.send(api.OneOffKillPlanPath, http.MethodGet, p.cluster.Master, api.OneOffKillPlanPath+run, http.Header{}, nil)
		p.send(api.OneOffSearchPath, http.MethodGet, p.cluster.Master, api.OneOffSearchPath+run+"&q=a&limit=1000", http.Header{}, nil)
		p.readEvents(api.OneOffWatchPath + run)
		if p.onlyReads {
			continue
		}
		p.readEvents(api.OneOffWatchPath + run + "&attach=true")
		// A submission with a known ID returns that job. This one is invalid, so that it starts nothing otherwise.
		p.send(api.OneOffSubmitPath, http.MethodPost, p.cluster.Master, api.OneOffSubmitPath, http.Header{}, fmt.Appendf(nil,
			`{"team": %q, "id": %q, "job": {"name": "not valid", "task": {"image": {"name": "x"}}}}`, team, victim["run"]))
		p.send(api.TransferStartPath, http.MethodPost, p.cluster.Master, api.TransferStartPath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "kind": "move", "volume": "none", "dry_run": true}`, team))
		p.send(api.TransferCancelPath, http.MethodPost, p.cluster.Master, api.TransferCancelPath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "id": "none"}`, team))
		p.send(api.OneOffChangePath, http.MethodPost, p.cluster.Master, api.OneOffChangePath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "id": %q, "hold": false}`, team, victim["run"]))
		p.send(api.QueueDefaultsPath, http.MethodPost, p.cluster.Master, api.QueueDefaultsPath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "preemptible": true}`, team))
		p.send(api.OneOffRetryPath, http.MethodPost, p.cluster.Master, api.OneOffRetryPath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "id": %q}`, team, victim["run"]))
		p.send(api.OneOffKillPath, http.MethodPost, p.cluster.Master, api.OneOffKillPath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "id": %q}`, team, victim["run"]))
		p.send(api.SnapshotCommandPath, http.MethodPost, p.cluster.Master, api.SnapshotCommandPath, http.Header{},
			fmt.Appendf(nil, `{"team": %q, "verb": "reset", "all": true}`, team))
		p.send(api.PlanPath, http.MethodPost, p.cluster.Master, api.PlanPath, http.Header{}, fmt.Appendf(nil,
			`{"team": %q, "prune": true, "project": {"name": %q, "services": [{"name": "s", "task": {"image": {"name": "x"}}}]}}`,
			team, victim["project"]))
		for _, verb := range []api.Verb{api.Scale, api.Restart, api.Retry, api.Rebalance, api.Rollback, api.RunNow, api.Down, api.RemoveVolume} {
			p.send(api.CommandPath, http.MethodPost, p.cluster.Master, api.CommandPath, http.Header{},
				fmt.Appendf(nil, `{"team": %q, "project": %q, "verb": %q}`, team, victim["project"], verb))
		}
	}
}

// readEvents records a stream of events, from the oldest one that the master has until the test ends.
func (p *prober) readEvents(target string) {
	r := must(http.NewRequestWithContext(p.t.Context(), http.MethodGet, "http://"+p.cluster.Master+target, nil))
	r.Header.Set("Via", "1.1 test")
	if token := p.tokens[p.cluster.Master]; token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp := must(http.DefaultTransport.RoundTrip(r))
	p.streams.Go(func() {
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		lines.Buffer(nil, 64<<20)
		for lines.Scan() {
			p.record("the master's "+r.URL.Path, []byte(target), []byte(lines.Text()))
		}
	})
}
