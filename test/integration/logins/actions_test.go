package logins

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/wire/link"
	"mezzo/internal/randproto"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// victim is an admin that one command at the master has denied one action.
type victim struct {
	name, secret string
	rule         string // how refusals name that rule
}

func (v victim) auth() auth { return basic(v.name, v.secret) }

// probe checks on one server that an action is refused.
type probe struct {
	name  string
	check func(*testing.T, victim)
}

type probes map[access.Action][]probe

func (p probes) add(a access.Action, name string, check func(*testing.T, victim)) {
	p[a] = append(p[a], probe{name, check})
}

// TestEveryActionIsDeniedEverywhere denies each action at the master alone, and expects a refusal from
// each path and call of the master and the agent that needs it. The requests are generated from the
// tables of package access, so new paths and calls are covered. An action that none of them needs
// fails the test until it has a probe below.
func TestEveryActionIsDeniedEverywhere(t *testing.T) {
	c := start(t, "--resources=cpus:4;mem:2048;disk:1024;cpus(canary-role):1")
	all := probes{}
	all.addPaths("master", c.master, access.MasterPaths)
	all.addPaths("master", c.master, map[string]access.Path{"/debug/pprof/heap": access.DebugPath})
	all.addPaths("agent", c.agent, access.AgentPaths)
	addCalls(t, all, "master", c.master, func(call *master.Call) ([]access.Need, bool) { return access.MasterCall(call, nothing{}) })
	addCalls(t, all, "agent", c.agent, func(call *agent.Call) ([]access.Need, bool) { return access.AgentCall(call, nothing{}) })
	all.addWrittenCalls(c)
	all.addFilters(t, c)
	all.addFrameworks(t, c)
	all.addServices(c)
	all.addBackups(c)
	const replica = "?team=default&project=p&service=s&replica=1"
	scrape := access.Path{Need: access.Need{Action: access.ScrapeMetrics}}
	all.addPaths("master", c.master, map[string]access.Path{"/services/scrape-targets": scrape, "/services/scrape" + replica: scrape})
	all.addPaths("agent", c.agent, map[string]access.Path{"/task/metrics" + replica: scrape})
	all.add(access.RegisterAgents, "master link", func(t *testing.T, _ victim) { checkAgentRefused(t, c) })
	all.add(access.ReachAddresses, "mezzo acl test", func(t *testing.T, v victim) { // test/integration/network checks what tasks reach
		c.user(t).Fails(t, v.rule, "acl", "test", v.name, "reach_addresses", "192.0.2.1")
	})

	victims := map[access.Action]victim{}
	for _, a := range access.Actions() {
		v := victim{name: "no-" + string(a), rule: fmt.Sprintf("deny no-%s %s`", a, a)}
		v.secret = field(t, root.must(t, c.master+"/users", fmt.Sprintf(`{"do":"add","name":%q,"access":"admin"}`, v.name)), "secret")
		root.must(t, c.master+"/acls", fmt.Sprintf(`{"do":"deny","principal":%q,"action":%q}`, v.name, a))
		victims[a] = v
	}
	root.must(t, c.master+"/acls", `{"do":"deny","principal":"*","action":"get_endpoints","objects":["/system/stats"]}`)
	testenv.Until(t, "the agent has the last rule", func() bool {
		status, _ := root.send(t, c.agent+"/system/stats", "")
		return status == http.StatusForbidden
	})
	for _, a := range access.Actions() {
		if len(all[a]) == 0 {
			t.Errorf("no probe checks %s", a)
		}
		for _, p := range all[a] {
			t.Run(string(a)+" at "+p.name, func(t *testing.T) { p.check(t, victims[a]) })
		}
	}
}

// addPaths adds a probe for each path that needs a permission.
func (p probes) addPaths(server, base string, paths map[string]access.Path) {
	for path, rule := range paths {
		if rule.Need == (access.Need{}) {
			continue
		}
		p.add(rule.Need.Action, server+" "+path, func(t *testing.T, v victim) {
			if status, text := v.auth().send(t, base+path, ""); status != http.StatusForbidden || !strings.Contains(text, v.rule) {
				t.Errorf("%d %.300s", status, text)
			}
		})
	}
}

// nothing describes a cluster that knows none of the IDs in random calls.
type nothing struct{}

func (nothing) Framework(ids.FrameworkID) (user, principal string) { return "", "" }
func (nothing) Hostname(ids.AgentID) string                        { return "" }
func (nothing) Container(*v1.ContainerID) access.ParentContainer   { return access.ParentContainer{} }

// addCalls generates random calls of an operator API, and adds a probe for each type of call and each action
// that it needs. A server may reject some of the calls as malformed, but it must perform none.
func addCalls[T any, C interface {
	*T
	proto.Message
}](t *testing.T, p probes, server, base string, needsOf func(C) ([]access.Need, bool)) {
	type kind struct {
		call   string
		action access.Action
	}
	written := map[string]bool{"ATTACH_CONTAINER_INPUT": true, "SET_QUOTA": true} // see addWrittenCalls
	const rounds, samplesPerKind = 6000, 30
	samples := map[kind][]string{}
	g := randproto.Generator{Rand: rand.New(rand.NewPCG(1, 2)), Letters: []rune("xyz")}
	g.Keep = func(f protoreflect.FieldDescriptor) (may, always bool) {
		// A call that names another principal as a creator is refused for that reason.
		return f.Name() != "principal" || !strings.HasPrefix(string(f.FullName()), "mesos.v1.Resource"), false
	}
	for range rounds {
		call := C(new(T))
		name := string(g.FillCall(call.ProtoReflect()))
		needs, _ := needsOf(call)
		body, err := proto.Marshal(call)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range needs {
			if k := (kind{name, n.Action}); name != "" && !written[name] && len(samples[k]) < samplesPerKind {
				samples[k] = append(samples[k], string(body))
			}
		}
	}
	for k, bodies := range samples {
		p.add(k.action, server+" "+k.call, func(t *testing.T, v victim) {
			var text string
			for _, body := range bodies {
				var status int
				status, text = v.auth().send(t, base+"/api/v1", body, "Content-Type", "application/x-protobuf")
				if status == http.StatusForbidden && strings.Contains(text, v.rule) {
					return
				}
				if status != http.StatusBadRequest {
					t.Fatalf("%d %.300s", status, text)
				}
			}
			t.Errorf("all %d calls were malformed, such as: %s", len(bodies), text)
		})
	}
}

// addWrittenCalls adds the calls that are always malformed if they are random.
func (p probes) addWrittenCalls(c cluster) {
	add := func(a access.Action, name, url, body string, header ...string) {
		p.add(a, name, func(t *testing.T, v victim) {
			if status, text := v.auth().send(t, url, body, header...); status != http.StatusForbidden || !strings.Contains(text, v.rule) {
				t.Errorf("%d %.300s", status, text)
			}
		})
	}
	add(access.PutUploads, "master /v2", c.master+"/v2/x/blobs/uploads/", "x")
	add(access.UseUploads, "master /v2", c.master+"/v2/x/manifests/latest", "")
	p.add(access.RemoveUploads, "mezzo image rm", func(t *testing.T, v victim) {
		c.login(t, v.name, v.secret).Fails(t, v.rule, "image", "rm", "x")
	})
	p.add(access.UseUploads, "mezzo run", func(t *testing.T, v victim) {
		c.login(t, v.name, v.secret).Fails(t, v.rule, "run", "upload://x", "true")
	})
	add(access.UpdateQuotas, "master SET_QUOTA", c.master+"/api/v1", `{"type":"SET_QUOTA","set_quota":{"quota_request":{"role":"r",
		"guarantee":[{"name":"cpus","type":"SCALAR","scalar":{"value":1}}]}}}`)
	const input = `{"type":"ATTACH_CONTAINER_INPUT","attach_container_input":{"type":"CONTAINER_ID","container_id":{"value":"x"}}}`
	add(access.AttachContainersInput, "agent ATTACH_CONTAINER_INPUT", c.agent+"/api/v1", fmt.Sprintf("%d\n%s", len(input), input),
		"Content-Type", "application/recordio", "Message-Content-Type", "application/json")
}

// addFilters adds the probes for actions that hide things instead of refusing a request.
func (p probes) addFilters(t *testing.T, c cluster) {
	admin := c.user(t)
	control := basic("control", admin.Must(t, "user", "add", "control", "--access=admin"))
	container := c.runningContainer(t, "canary-task")
	admin.Typing("x").Must(t, "secret", "put", "canary-secret", "--login=control")
	admin.Must(t, "image", "bundle", writeFile(t, filepath.Join(t.TempDir(), "file"), "x"), "canary-upload", "--login=control")
	admin.Must(t, "roles", "quota", "set", "canary-quota", "--limit=cpus:1", "--force")
	image := fmt.Sprintf(`"container":{"type":"MESOS","mesos":{"image":{"type":"DOCKER","docker":{"name":%q}}}}`, c.Image)
	group := writeFile(t, filepath.Join(t.TempDir(), "group"), `{"tasks":[{"name":"t","command":{"value":"sleep 1000"},`+image+`}]}`)
	native.Launch(t, "run", "--master="+c.Master, "--group="+group)
	root.must(t, c.agent+"/api/v1", `{"type":"LAUNCH_CONTAINER","launch_container":{"container_id":{"value":"canary-standalone"},
		"command":{"value":"sleep 1000"},"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.1}},
		{"name":"mem","type":"SCALAR","scalar":{"value":32}}],`+image+`}}`)
	sandbox := regexp.MustCompile(`"(/[^"]*/runs/` + container + `)"`).FindStringSubmatch(root.must(t, c.agent+"/state", ""))
	if sandbox == nil {
		t.Fatal("the agent's state has no sandbox")
	}
	both := map[string]string{"master": c.master, "agent": c.agent}
	onMaster, onAgent := map[string]string{"master": c.master}, map[string]string{"agent": c.agent}
	for _, row := range []struct {
		action             access.Action
		servers            map[string]string
		path, body, canary string
	}{
		{access.ViewFrameworks, both, "/state", "", "canary-task"},
		{access.ViewTasks, both, "/api/v1", `{"type":"GET_TASKS"}`, "canary-task"},
		{access.ViewExecutors, both, "/api/v1", `{"type":"GET_EXECUTORS"}`, `"DEFAULT"`},
		{access.ViewRoles, onMaster, "/roles", "", "canary-role"},
		{access.ViewFrameworks, onMaster, "/views/frameworks", "", "mezzo run group"},
		{access.ViewTasks, onMaster, "/views/tasks", "", "canary-task"},
		{access.ViewRoles, onMaster, "/views/roles", "", "canary-role"},
		{access.GetQuotas, onMaster, "/views/role?id=canary-quota", "", `"limit"`},
		{access.ViewFlags, onMaster, "/views/masters", "", `"position"`},
		{access.ViewRoles, onAgent, "/api/v1", `{"type":"GET_AGENT"}`, "canary-role"},
		{access.ViewFlags, both, "/state", "", "allowed_hosts"},
		{access.GetQuotas, onMaster, "/quota", "", "canary-quota"},
		{access.ViewSecrets, onMaster, "/api/v1", `{"type":"GET_SECRETS"}`, "canary-secret"},
		{access.ViewUploads, onMaster, "/v2/_uploads", "", "canary-upload"},
		{access.ViewContainers, onAgent, "/containers", "", container},
		{access.ViewStandaloneContainers, onAgent, "/api/v1", `{"type":"GET_CONTAINERS","get_containers":{"show_standalone":true}}`,
			"canary-standalone"},
		{access.AccessSandboxes, onAgent, "/files/read?offset=0&path=" + url.QueryEscape(sandbox[1]+"/stdout"), "", "canary-output"},
	} {
		for server, base := range row.servers {
			p.add(row.action, server+" in answers", func(t *testing.T, v victim) {
				testenv.Until(t, "another admin sees "+row.canary, func() bool {
					_, text := control.send(t, base+row.path, row.body)
					return strings.Contains(text, row.canary)
				})
				status, text := v.auth().send(t, base+row.path, row.body)
				if strings.Contains(text, row.canary) || status != http.StatusOK && status != http.StatusNotFound {
					t.Errorf("%d %.300s", status, text)
				}
			})
		}
	}
}

// addFrameworks adds the probes for what only frameworks do.
func (p probes) addFrameworks(t *testing.T, c cluster) {
	group := writeFile(t, filepath.Join(t.TempDir(), "g"), `{"tasks":[{"name":"t","command":{"value":"true"}}]}`)
	p.add(access.RegisterFrameworks, "mezzo run --group", func(t *testing.T, v victim) {
		c.login(t, v.name, v.secret).Fails(t, v.rule, "run", "--host-files", "--group="+group)
	})
	for a, flags := range map[access.Action][]string{
		access.RunTasks: nil, access.UseHost: nil, // the image is a file of the host
		access.UseSecrets:   {"--secret=own"},
		access.PublishPorts: {"--network=mezzo", "--publish=22:22"}, // the master refuses this port even if the rule fails
	} {
		p.add(a, "mezzo run", func(t *testing.T, v victim) {
			c.login(t, v.name, v.secret).Fails(t, v.rule, append(append([]string{"run"}, flags...), "--image="+c.Image, "--", "true")...)
		})
	}
	p.add(access.UseVolumes, "master ACCEPT", func(t *testing.T, v victim) { checkVolumeRefused(t, c, v) })
	const disk = `"source":{"name":"disk","type":"SCALAR","scalar":{"value":1},"disk":{"source":{"type":%q}}}`
	create := func(kind string) string {
		return fmt.Sprintf(`{"type":"CREATE_DISK","create_disk":{`+disk+`,"target_type":%q}}`, "RAW", kind)
	}
	destroy := func(kind string) string {
		return fmt.Sprintf(`{"type":"DESTROY_DISK","destroy_disk":{`+disk+`}}`, kind)
	}
	for a, operation := range map[access.Action]string{
		access.CreateBlockDisks: create("BLOCK"), access.CreateMountDisks: create("MOUNT"),
		access.DestroyBlockDisks: destroy("BLOCK"), access.DestroyMountDisks: destroy("MOUNT"), access.DestroyRawDisks: destroy("RAW"),
	} {
		p.add(a, "master ACCEPT", func(t *testing.T, v victim) {
			s := v.auth().stream(t, c.master+"/api/v1/scheduler", subscribeCall)
			framework := s.await(t, `"framework_id":\{[^}]*\}`)
			accept := `{"type":"ACCEPT",` + framework + `,"accept":{"offer_ids":[{"value":"x"}],"operations":[` + operation + `]}}`
			status, text := v.auth().send(t, c.master+"/api/v1/scheduler", accept, "Mesos-Stream-Id", s.header.Get("Mesos-Stream-Id"))
			if !strings.Contains(c.Daemon.Log(), v.rule) {
				t.Errorf("the audit log has no refusal; the answer is %d %s", status, text)
			}
		})
	}
}

// checkVolumeRefused checks that a framework of v can't mount the persistent volume of another login.
func checkVolumeRefused(t *testing.T, c cluster, v victim) {
	maker := basic("maker", c.user(t).Must(t, "user", "add", "maker", "--access=admin"))
	agentID := `"agent_id":{"value":"` + regexp.MustCompile(`[\w-]+-S\d+`).FindString(root.must(t, c.master+"/slaves", "")) + `"}`
	const disk = `{"name":"disk","type":"SCALAR","scalar":{"value":1},"reservations":[{"type":"DYNAMIC","role":"shared","principal":"maker"}]`
	const volume = disk + `,"disk":{"persistence":{"id":"data","principal":"maker"},"volume":{"container_path":"data","mode":"RW"}}}`
	maker.must(t, c.master+"/api/v1", `{"type":"RESERVE_RESOURCES","reserve_resources":{`+agentID+`,"resources":[`+disk+`}]}}`)
	maker.must(t, c.master+"/api/v1", `{"type":"CREATE_VOLUMES","create_volumes":{`+agentID+`,"volumes":[`+volume+`]}}`)
	s := v.auth().stream(t, c.master+"/api/v1/scheduler", `{"type":"SUBSCRIBE","subscribe":{"framework_info":{"user":"nobody","name":"test",
		"roles":["shared"],"capabilities":[{"type":"MULTI_ROLE"},{"type":"RESERVATION_REFINEMENT"}]}}}`)
	framework := s.await(t, `"framework_id":\{[^}]*\}`)
	offer := strings.TrimPrefix(s.await(t, `"id":\{"value":"[^"]*-O\d+"\}`), `"id":`)
	v.auth().send(t, c.master+"/api/v1/scheduler", `{"type":"ACCEPT",`+framework+`,"accept":{"offer_ids":[`+offer+`],"operations":[
		{"type":"LAUNCH","launch":{"task_infos":[{"name":"t","task_id":{"value":"t"},`+agentID+`,"command":{"value":"true"},
		"resources":[`+volume+`]}]}}]}}`, "Mesos-Stream-Id", s.header.Get("Mesos-Stream-Id"))
	s.await(t, "requires a use_volumes rule") // the core refuses it, and knows no rules
}

// checkAgentRefused checks that a machine that has joined can't register an agent against a rule.
func checkAgentRefused(t *testing.T, c cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	m, err := enroll.Open(ctx, enroll.Config{
		Dir: t.TempDir(), Names: []string{"unwanted"}, Token: c.JoinToken(t), Log: slog.New(slog.DiscardHandler),
		Masters: func() []string { return []string{c.Master} },
	})
	if err != nil {
		t.Fatal(err)
	}
	c.user(t).Must(t, "acl", "deny", m.Identity().Machine.ID, "register_agents")
	conn, err := grpc.NewClient(c.Master,
		append(link.DialOptions(), grpc.WithTransportCredentials(channel.Credentials(m.Identity, authority.Master)))...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, err := link.NewAgentLinkClient(conn).Attach(ctx)
	if err == nil {
		err = s.Send((&link.Hello{Agent: &v1.AgentInfo{Hostname: proto.String("unwanted")}}).Opening()[0])
	}
	if err == nil {
		_, err = s.Recv()
	}
	if err == nil || !strings.Contains(err.Error(), "may not register_agents") {
		t.Errorf("the master answers %v", err)
	}
}
