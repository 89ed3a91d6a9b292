package frameworks

import (
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// marathon is a secured cluster of one master and three agents, each on its own host. Marathon runs on the client's host.
type marathon struct {
	*netns.Cluster
	t       *testing.T
	local   *strings.Replacer // fits a text of the page to this cluster
	process *netns.Process
}

// TestMarathon follows Marathon's page, and then takes its apps through a drain, the loss of a machine, and a restart of the master.
func TestMarathon(t *testing.T) {
	testenv.Long(t)
	home := installation(t, "MEZZO_TEST_MARATHON", "marathon")
	testenv.NeedProgram(t, "curl", "setpriv")
	library := native.Libmesos(t)
	netns.Run(t, func(n *netns.Network) {
		runtime.LockOSThread() // ZooKeeper dies with the thread that starts it, and package netns ends the threads that it uses
		zooKeeper := daemons.StartZooKeeper(t)
		m := &marathon{t: t, Cluster: netns.StartCluster(n, netns.Options{
			Masters: 1, MasterFlags: []string{"--allow_plaintext=", "--agent_ping_timeout=5secs"},
		})}
		m.local = strings.NewReplacer(
			"h1:5050,h2:5050,h3:5050", m.MasterList, "h1:2181", zooKeeper, "h1", n.Client.IP, "/srv", n.Dir+"/srv", "/usr/lib/mezzo", n.Dir+"/srv",
			`"busybox"`, `"upload://busybox"`)
		m.sh(fmt.Sprintf("mkdir -p /srv/login /srv/out; cp -rL '%s' /srv/marathon; install '%s' /srv/libmesos.so", home, library))
		m.follow("admit")
		m.sh("chown -R nobody /srv; mezzo image push --login=marathon " + strings.TrimPrefix(n.Busybox(), "file://") + " busybox")
		m.start()
		for _, step := range []func(){m.imageApp, m.pod, m.groupWithRole, m.commandApp, m.drain, m.loseMachine, m.restartMaster, m.removeAll} {
			step()
			if t.Failed() {
				return
			}
		}
	})
}

// sh runs a script as the cluster's admin, and returns its output.
func (m *marathon) sh(script string) string {
	m.t.Helper()
	return m.Client.Shell().Succeeds("set -e; " + m.local.Replace(script))
}

func (m *marathon) example(block string) string {
	return testenv.Example(m.t, "../../../docs/frameworks/marathon.md", block)
}

// follow runs a block of the page.
func (m *marathon) follow(block string) string {
	m.t.Helper()
	m.Logf("following the block %s", block)
	return m.sh(m.example("post") + m.example(block))
}

// start starts Marathon as nobody, and waits until it has registered.
func (m *marathon) start() {
	// If an app loses two instances at once, Marathon may replace the second one only at its periodic check, by default after 5 minutes.
	script := strings.Replace(m.local.Replace(m.example("start")), "bin/marathon", "exec bin/marathon --scale_apps_interval 10000", 1)
	p := m.Client.Spawn("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", "JAVA_TOOL_OPTIONS="+cheapJVM,
		"sh", "-ec", script)
	m.process = p
	m.t.Cleanup(func() {
		p.Signal(syscall.SIGKILL)
		p.Wait()
		m.Write(fmt.Sprintf("marathon-%p.log", p), p.Output())
		if strings.Contains(p.Output(), strings.TrimSpace(m.sh("cat /srv/login/secret"))) {
			m.t.Error("the secret is in Marathon's log")
		}
	})
	m.until("Marathon has registered", func() bool {
		return strings.Contains(p.Output(), "Registered as") && m.get("/v2/apps", &struct{}{})
	})
}

// until waits for a condition. Marathon must not exit meanwhile.
func (m *marathon) until(what string, met func() bool) {
	m.t.Helper()
	m.Logf("waiting until %s", what)
	m.Until(what, func() bool {
		if m.process.Ended() {
			m.t.Fatalf("Marathon has exited while the test waited until %s", what)
		}
		return met()
	})
}

// fetch returns a web page, or "" if there is none.
func (m *marathon) fetch(url string) string {
	p := m.Client.Spawn("curl", "-fs", "--max-time", "10", url)
	p.Wait()
	return p.Output()
}

// get decodes an answer of Marathon's API, and reports whether there is one.
func (m *marathon) get(path string, into any) bool {
	return json.Unmarshal([]byte(m.fetch("http://"+m.Client.IP+":8080"+path)), into) == nil
}

// instance is a running instance of an app or a pod, as Marathon sees it.
type instance struct {
	host, role string
	port       int // on the host
}

// instances returns the running and healthy instances of an app, or of the pod /pair, by their IDs.
func (m *marathon) instances(id string) map[string]instance {
	var app struct {
		Tasks []struct {
			ID, Host, State, Role string
			Ports                 []int
			HealthCheckResults    []struct{ Alive bool }
		}
	}
	var pod struct {
		Instances []struct {
			ID, AgentHostname, Status, Role string
			Containers                      []struct {
				Endpoints []struct{ AllocatedHostPort int }
			}
		}
	}
	if id == "/pair" {
		m.get("/v2/pods/pair::status", &pod)
	} else {
		m.get("/v2/apps"+id+"/tasks", &app)
	}
	all := map[string]instance{}
	for _, task := range app.Tasks {
		isHealthy := id != "/web" || len(task.HealthCheckResults) > 0 && task.HealthCheckResults[0].Alive
		if task.State == "TASK_RUNNING" && isHealthy {
			all[task.ID] = instance{task.Host, task.Role, append(task.Ports, 0)[0]}
		}
	}
	for _, i := range pod.Instances {
		for _, c := range i.Containers {
			if i.Status == "STABLE" && len(c.Endpoints) > 0 {
				all[i.ID] = instance{i.AgentHostname, i.Role, c.Endpoints[0].AllocatedHostPort}
			}
		}
	}
	return all
}

// marathonApps describes the apps and the pod of the page. page is empty for an app that serves none.
var marathonApps = map[string]struct {
	instances  int
	role, page string
}{
	"/web":         {2, "*", "hello from /web\n"},
	"/pair":        {1, "*", "written by writer\n"},
	"/shop/worker": {1, "shop", ""},
	"/clock":       {1, "*", ""},
}

// await waits until an app has all its instances on other hosts than avoid, and each one serves its page. It returns them.
func (m *marathon) await(id string, avoid ...string) (all map[string]instance) {
	m.t.Helper()
	want := marathonApps[id]
	m.until(id+" runs", func() bool {
		all = m.instances(id)
		for _, i := range all {
			if slices.Contains(avoid, i.host) || i.role != want.role {
				return false
			}
			if want.page != "" && m.fetch(fmt.Sprintf("http://%s:%d/", i.host, i.port)) != want.page {
				return false
			}
		}
		return len(all) == want.instances
	})
	return all
}

// awaitAll is like await for all apps, and also waits until mezzo runs no other tasks.
func (m *marathon) awaitAll(avoid ...string) map[string]instance {
	m.t.Helper()
	all := map[string]instance{}
	for id := range marathonApps {
		maps.Copy(all, m.await(id, avoid...))
	}
	m.until("no task runs twice", func() bool { return m.running() == len(all)+1 }) // the pod has two tasks
	return all
}

func (m *marathon) running() int { return strings.Count(m.Mezzo("ps"), " RUNNING") }

func (m *marathon) imageApp() {
	m.follow("app")
	m.await("/web")
}

func (m *marathon) pod() {
	m.follow("pod")
	m.await("/pair")
}

func (m *marathon) groupWithRole() {
	m.follow("group")
	rule := strings.TrimSpace(m.example("allow"))
	m.until("the refusal is explained", func() bool { return strings.Contains(m.Mezzo("frameworks", "explain", "marathon"), rule) })
	m.Expect("the explanation", m.Mezzo("frameworks", "explain", "marathon", "--role=shop"), "^Role shop is refused", "^marathon may not .*"+rule+"$")
	m.until("Marathon's log names the rule", func() bool { return strings.Contains(m.process.Output(), rule) })

	// The refused role must not stop the apps in other roles.
	old := m.await("/web")
	m.sh("curl -fsS -X POST http://h1:8080/v2/apps/web/restart")
	m.until("the app has new instances", func() bool {
		now := m.instances("/web")
		return !slices.ContainsFunc(slices.Collect(maps.Keys(old)), func(id string) bool { return now[id] == old[id] })
	})
	m.await("/web")
	if early := m.instances("/shop/worker"); len(early) > 0 {
		m.t.Fatalf("the app runs in a refused role: %v", early)
	}

	m.follow("allow")
	m.await("/shop/worker")
}

func (m *marathon) commandApp() {
	m.follow("command")
	for id := range m.await("/clock") {
		m.until("the command has printed its user", func() bool { return strings.HasPrefix(m.Mezzo("logs", id), "nobody\n") })
	}
	m.sh(m.example("post") + `post apps '{"id": "/intruder", "cmd": "true", "user": "root", "cpus": 0.1, "mem": 32}'`)
	m.until("a command as root is refused", func() bool { return strings.Contains(m.Mezzo("ps", "-a"), "its account's Unix user nobody") })
	m.sh("curl -fsS -X DELETE 'http://h1:8080/v2/apps/intruder?force=true'")
}

// hostOf returns the agent of one instance of an app.
func (m *marathon) hostOf(id string) *netns.Host {
	name := slices.Collect(maps.Values(m.await(id)))[0].host
	return m.Agents[slices.IndexFunc(m.Agents, func(h *netns.Host) bool { return h.Name == name })]
}

func (m *marathon) drain() {
	m.awaitAll()
	drained := m.hostOf("/pair")
	m.Mezzo("drain", drained.Name)
	m.Expect("the agents", m.Mezzo("agents"), drained.Name+" .*DRAINED")
	m.awaitAll(drained.Name)
	m.Mezzo("agents", "reactivate", drained.Name)
}

func (m *marathon) loseMachine() {
	lost := m.hostOf("/web")
	lost.PowerOff()
	m.awaitAll(lost.Name)
}

// restartMaster checks that Marathon exits without a master, as it is meant to, and then finds the same tasks.
func (m *marathon) restartMaster() {
	before := m.awaitAll()
	m.Masters[0].Kill()
	m.Until("Marathon has exited", m.process.Ended)
	m.Masters[0].Start()
	m.Leader()
	m.start()
	if after := m.awaitAll(); !maps.Equal(after, before) {
		m.t.Errorf("the instances have changed from %v to %v", before, after)
	}
}

func (m *marathon) removeAll() {
	m.sh("curl -fsS -X DELETE 'http://h1:8080/v2/groups/?force=true'")
	m.until("all tasks have ended", func() bool { return m.running() == 0 })
}
