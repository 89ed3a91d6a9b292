package logins

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"mezzo/access"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
)

// submission returns the JSON that submits one service without tasks for a team. task has further fields of the task.
func submission(team, task string) string {
	return fmt.Sprintf(`{"team": %q, "project": {"name": "shop", "services": [
		{"name": "canary-service", "replicas": 0, "task": {"image": {"name": "x"}, "network_mode": "none" %s}}]}}`, team, task)
}

// addServices adds a probe for each path of the API for services.
func (p probes) addServices(c cluster) {
	add := func(a access.Action, path, body string) {
		p.add(a, "master "+path, func(t *testing.T, v victim) {
			if status, text := v.auth().send(t, c.master+path, body); status != http.StatusForbidden || !strings.Contains(text, v.rule) {
				t.Errorf("%d %.300s", status, text)
			}
		})
	}
	for _, path := range []string{
		api.Path, api.VersionsPath, api.RunsPath, api.VolumesPath, api.EventsPath, api.TraefikPath, api.PrometheusPath, api.MetricsPath,
		api.ReleasesPath, api.FailuresPath, api.OversizedPath, api.WatchPath, sites.Path,
	} {
		add(access.ViewServices, path+"?project=p&service=s", "")
	}
	for _, path := range []string{api.OneOffPath, api.OneOffWatchPath, api.OneOffQueuePath, api.OneOffHistoryPath} {
		add(access.ViewServices, path+"?id=x", "")
	}
	add(access.ManageServices, api.OneOffWatchPath+"?id=x&attach=true", "")
	add(access.ManageServices, sites.CertificatePath, `{"name": "a.example"}`)
	add(access.ManageServices, sites.LogPath+"?name=a.example&agent=x", "")
	add(access.PublishHosts, sites.CertificatePath, `{"name": "a.example", "chain": "x", "key": "x"}`)
	add(access.ViewServices, api.TransfersPath, "")
	add(access.ManageServices, api.TransferStartPath, `{"kind": "move", "volume": "v"}`)
	add(access.ManageServices, api.TransferCancelPath, `{"id": "v"}`)
	add(access.MarkAgentsGone, api.TransferStartPath, `{"kind": "recover", "agent": "x", "off": true}`)
	add(access.DrainAgents, api.DrainPath+"?agent=x", "")
	add(access.DrainAgents, api.DrainProgressPath+"?agent=x", "")
	add(access.ViewServices, api.SnapshotsPath, "")
	add(access.ViewServices, api.VerdictPath, `{"project": "p"}`)
	add(access.ManageServices, api.SnapshotCommandPath, `{"verb": "snapshot", "volumes": ["v"]}`)
	add(access.UseVolumes, api.SnapshotCommandPath, `{"verb": "protect", "all": true}`)
	add(access.DestroyVolumes, api.SnapshotCommandPath, `{"verb": "remove", "volumes": ["v"], "all": true}`)
	add(access.ManageServices, api.OneOffChangePath, `{"id": "x", "hold": true}`)
	add(access.UpdateQuotas, api.QueueDefaultsPath, `{}`)
	add(access.ManageServices, api.OneOffRetryPath, `{"id": "x"}`)
	add(access.ManageServices, api.OneOffKillPath, `{"id": "x"}`)
	add(access.ManageServices, api.OneOffSubmitPath, `{"id": "x", "job": {"name": "x", "task": {"image": {"name": "x"}}}}`)
	add(access.ManageServices, api.CommandPath, `{"verb": "down", "project": "p"}`)
	add(access.DestroyVolumes, api.CommandPath, `{"verb": "remove_volume", "project": "p", "volume": "v"}`)
	for _, path := range []string{api.PlanPath, api.SubmitPath} {
		for _, a := range []access.Action{access.ManageServices, access.RunTasks} {
			add(a, path, submission("", ""))
		}
		add(access.PublishPorts, path,
			strings.Replace(submission("", ""), `"network_mode": "none"`, `"ports": [{"published": 80, "target": 80}]`, 1))
		add(access.PublishHosts, path,
			strings.Replace(submission("", ""), `"network_mode": "none"`, `"ports": [{"host": "a.example", "target": 80}]`, 1))
		add(access.UseHost, path, submission("", `, "mounts": [{"kind": "host", "source": "/var", "target": "/v"}]`))
		for _, a := range []access.Action{access.PutSecrets, access.UseSecrets} {
			add(a, path, submission("", `, "env": [{"name": "A", "secret": {"value": "eA=="}}]`))
		}
	}
}

// TestServicesOfOthers checks what each level may do with the services of ann's team, and that a refused request changes nothing.
func TestServicesOfOthers(t *testing.T) {
	c := start(t)
	users := map[string]auth{}
	root.must(t, c.master+"/teams", `{"do":"add","name":"shop"}`)
	for _, u := range []struct{ name, level, teams string }{
		{"ann", "member", `"shop"`}, {"bob", "member", `"default"`}, {"vi", "viewer", `"shop"`}, {"op", "operator", `"default"`},
		{"adam", "admin", ""}, {"spark", "framework", ""},
	} {
		added := root.must(t, c.master+"/users", fmt.Sprintf(`{"do":"add","name":%q,"access":%q,"teams":[%s]}`, u.name, u.level, u.teams))
		users[u.name] = basic(u.name, field(t, added, "secret"))
	}
	subscribe := func(fields string) string {
		return `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"","name":"f",` + fields + `}}}`
	}
	const password = `, "env": [{"name": "A", "secret": {"value": "eA=="}}]`
	users["ann"].must(t, c.master+api.SubmitPath, submission("", password))
	state := func() string {
		text := root.must(t, c.master+api.VersionsPath+"?team=shop&project=shop&service=canary-service", "")
		return text + root.must(t, c.master+"/api/v1", `{"type":"GET_SECRETS"}`)
	}
	before := state()
	_, secret, _ := strings.Cut(before, `"up.shop.`)
	replace := fmt.Sprintf(`{"type":"PUT_SECRET","put_secret":{"principal":"team:shop","name":"up.shop.%s","value":"eQ=="}}`, secret[:24])
	hostPath := `, "mounts": [{"kind": "host", "source": "/var", "target": "/v"}]`

	for _, row := range []struct {
		user, path, body string
		status           int
		want             string
	}{
		{"bob", api.Path + "?team=shop", "", 403, "in no team named shop"},
		{"bob", api.Path + "?team=shoq", "", 403, "in no team named shoq"}, // so he can't tell which teams exist
		{"bob", api.Path + "?team=*", "", 200, `"projects":[]`},
		{"vi", api.Path + "?team=*", "", 200, "canary-service"},
		{"op", api.Path + "?team=shop", "", 200, "canary-service"},
		{"op", api.Path + "?team=shoq", "", 404, "there is no team shoq"},
		{"vi", api.SubmitPath, submission("", ""), 403, "may not change the services"},
		{"bob", api.SubmitPath, submission("shop", ""), 403, "mezzo team join shop bob"},
		{"op", api.SubmitPath, submission("shop", ""), 403, "may not change the services"},
		{"op", api.CommandPath, `{"team": "shop", "project": "shop", "verb": "down"}`, 403, "may not change the services"},
		{"bob", api.TransferStartPath, `{"team": "shop", "kind": "restore", "volume": "shop_data"}`, 403, "in no team named shop"},
		{"vi", api.TransferStartPath, `{"kind": "move", "volume": "shop_data"}`, 403, "may not change the services"},
		{"ann", api.TransferStartPath, `{"kind": "move", "volume": "shop_data"}`, 404, "there is no volume"},
		{"ann", api.TransferStartPath, `{"kind": "return", "volume": "shop_data"}`, 403, "needs an operator"},
		{"ann", api.TransferStartPath, `{"kind": "recover", "agent": "x", "off": true}`, 403, "needs an operator"},
		{"op", api.TransferStartPath, `{"team": "*", "kind": "recover", "agent": "x", "off": true}`, 200, `"idle":true`},
		{"op", api.CommandPath, `{"team": "shop", "project": "shop", "verb": "restart", "dry_run": true}`, 200, `"action":"update"`},
		{"vi", api.CommandPath, `{"project": "shop", "verb": "restart"}`, 403, "may not change the services"},
		{"op", api.OwnersPath + "?project=shop", "", 200, `"teams":["shop"]`},
		{"bob", api.OwnersPath + "?project=shop", "", 200, `"teams":[]`},
		{"op", "/api/v1", replace, 403, "may not change the services"},
		{"ann", "/api/v1", replace, 403, "belongs to a version"},
		{"spark", api.SubmitPath, submission("", ""), 403, "spark is in no team"},
		{"ann", api.SubmitPath, submission("", hostPath), 403, "ann may not use_host"},
		{"adam", api.PlanPath, submission("shop", hostPath), 200, `"action":"update"`},
		{"adam", api.SubmitPath, submission("shoq", ""), 404, "there is no team shoq"},
		{"ann", api.SubmitPath, strings.Replace(submission("", ""), `"team": ""`, `"if_revision": 77`, 1), 409, "revision"},
		// Only members get the principal of a team, and nobody gets the framework of its services.
		{"spark", "/api/v1/scheduler", subscribe(`"principal":"team:shop","role":"shop"`), 403, "in no team named shop"},
		{"op", "/api/v1/scheduler", subscribe(`"principal":"team:shop","role":"shop"`), 403, "may not change the services"},
		{"spark", "/api/v1/scheduler", subscribe(`"role":"shop"`), 403, "register_frameworks"},
		{"ann", "/api/v1/scheduler", subscribe(`"principal":"team:shop","role":"*"`), 403, "register_frameworks"},
		{"adam", "/api/v1/scheduler", `{"framework_id":{"value":"services-1"},` +
			subscribe(`"principal":"team:shop","role":"shop","id":{"value":"services-1"}`)[1:], 403, "runs the team's services"},
		{"adam", "/users", `{"do":"add","name":"team:shop","teams":[]}`, 400, "can't be an account name"},
		{"adam", "/users", `{"do":"add","name":"shop","access":"framework"}`, 409, "would share a quota"},
		{"ann", api.SubmitPath, submission("", `, "colour": "red"`), 400, "colour"},
		{"ann", api.SubmitPath, `{"project": {"services": [` + strings.Repeat("{},", 5000) + `{}]}}`, 413, "elements"},
	} {
		if status, text := users[row.user].send(t, c.master+row.path, row.body); status != row.status || !strings.Contains(text, row.want) {
			t.Errorf("%s at %s %.100s: got %d %.300s, want %d with %q", row.user, row.path, row.body, status, text, row.status, row.want)
		}
	}

	_, text := users["ann"].send(t, c.master+api.SubmitPath, submission("", hostPath+`, "options": [{"key": "shm-size", "value": "big"}],
		"labels": {"mezzo.service": "x"}, "env": [{"name": "A", "secret": {"value": "eg=="}}, {"name": "B", "secret": {"name": "missing"}}],
		"secret_files": [{"target": "/s", "secret": {"name": "team:default/his"}}]`))
	var refusal api.Refusal
	if err := json.Unmarshal([]byte(text), &refusal); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	for _, want := range []string{"use_host", "shm-size", "mezzo.service", "missing", "use_secrets"} {
		if !slices.ContainsFunc(refusal.Problems, func(p api.Problem) bool { return strings.Contains(p.Message, want) }) {
			t.Errorf("the refusal lacks a problem about %s: %s", want, text)
		}
	}
	if after := state(); after != before {
		t.Errorf("refused requests changed\n%s\ninto\n%s", before, after)
	}
}
