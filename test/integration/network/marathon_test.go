package network

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/test/harness/netns"
)

// likeMarathon is a framework that sends what Marathon 1.11 sends. Its login has no host permission.
type likeMarathon struct {
	*oneAgent
	*schedulertest.Recorder
	secret string
}

// TestMarathonHabits checks three things that Marathon always does, without Marathon: it names the network mesos-bridge, puts a pod's
// ephemeral volumes below volumes/, and adds roles while it runs.
func TestMarathonHabits(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		cluster := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1, MasterFlags: []string{"--allocation_interval=50ms"}})
		m := &likeMarathon{oneAgent: &oneAgent{Cluster: cluster, t: t, agent: cluster.Agents[0]}}
		m.secret = strings.TrimSpace(m.Mezzo("user", "add", "marathon", "--access=framework"))
		m.Mezzo("image", "push", "--login=marathon", strings.TrimPrefix(n.Busybox(), "file://"), "busybox")
		m.subscribe(nil, "*")
		m.appInBridge()
		m.podSharesVolumes()
		m.siteHasItsOwnBridge()
		m.roleIsRefused()
	})
}

func marathonInfo(id *v1.FrameworkID, roles ...string) *v1.FrameworkInfo {
	info := schedulertest.Info("marathon", v1.FrameworkInfo_Capability_MULTI_ROLE)
	info.Id, info.Roles = id, roles
	info.Checkpoint, info.FailoverTimeout = new(true), new(3600.0)
	return info
}

func (m *likeMarathon) subscribe(id *v1.FrameworkID, roles ...string) {
	login := &v1.Credential{Principal: new("marathon"), Secret: &m.secret}
	cfg := scheduler.Config{TLS: m.TLS, Credential: login, Framework: marathonInfo(id, roles...)}
	m.Recorder = schedulertest.Record(m.t, schedulertest.New(m.t, m.MasterList, cfg))
}

// perform accepts an offer with an operation in protobuf text format.
func (m *likeMarathon) perform(text string) {
	m.t.Helper()
	o := m.AwaitOffer(m.t, func(o *v1.Offer) bool { return schedulertest.Sum([]*v1.Offer{o}, "cpus") > 4 })
	text = strings.NewReplacer("AGENT", o.GetAgentId().GetValue(), "FRAMEWORK", o.GetFrameworkId().GetValue()).Replace(text)
	op := &v1.Offer_Operation{}
	if err := prototext.Unmarshal([]byte(text), op); err != nil {
		m.t.Fatal(err)
	}
	m.Perform(m.t, []*v1.Offer{o}, op)
}

// expect waits until a task has a state or has ended, and checks its state and a part of its message.
func (m *likeMarathon) expect(task string, state v1.TaskState, message string) {
	m.t.Helper()
	if s := m.AwaitFirst(m.t, task, state); s.GetState() != state || !strings.Contains(s.GetMessage(), message) {
		m.t.Fatalf("%s is %v: %s; want %v: %s", task, s.GetState(), s.GetMessage(), state, message)
	}
}

const smallSize = `resources { name: "cpus" type: SCALAR scalar { value: 0.1 } }
	resources { name: "mem" type: SCALAR scalar { value: 32 } } `

// imageTask returns the fields of a task that runs a script as a user, with further fields for its container.
func imageTask(name, user, script, container string) string {
	return fmt.Sprintf(`name: %q task_id { value: %[1]q } agent_id { value: "AGENT" } command { user: %q value: %q } %s
		container { type: MESOS mesos { image { type: DOCKER docker { name: "upload://busybox" } } } %s } `,
		name, user, script, smallSize, container)
}

// bridged returns a NetworkInfo that maps a port of the host to 8080, and the resource for that port.
func bridged(port int) (network, resource string) {
	return fmt.Sprintf(`network_infos { name: "mesos-bridge" port_mappings { host_port: %d container_port: 8080 protocol: "tcp" } }`, port),
		fmt.Sprintf(`resources { name: "ports" type: RANGES ranges { range { begin: %d end: %[1]d } } }`, port)
}

func (m *likeMarathon) appInBridge() {
	network, port := bridged(31001)
	app := imageTask("app", "1000", "echo from the app >/tmp/index.html; exec httpd -f -p 8080 -h /tmp", network)
	m.perform(`type: LAUNCH launch { task_infos { ` + app + port + ` } }`)
	m.expect("app", v1.TaskState_TASK_RUNNING, "")
	m.awaitPage(m.Network.Client, "http://"+m.agent.IP+":31001/", "from the app")
}

// podSharesVolumes lets two users share directories, and then tries to leave them through a symlink.
func (m *likeMarathon) podSharesVolumes() {
	network, port := bridged(31002)
	launch := func(tasks ...string) {
		m.perform(`type: LAUNCH_GROUP launch_group { executor { type: DEFAULT executor_id { value: "pod" } framework_id { value: "FRAMEWORK" }
			resources { name: "disk" type: SCALAR scalar { value: 10 } } container { type: MESOS ` + network + ` } ` + smallSize + port + ` }
			task_group { tasks { ` + strings.Join(tasks, " } tasks { ") + ` } } }`)
	}
	mount := func(from, to string) string {
		return fmt.Sprintf(`volumes { container_path: %q mode: RW source { type: SANDBOX_PATH sandbox_path { type: PARENT path: %q } } } `,
			to, from)
	}
	// The writer reaches the app by its name, so both are in the cluster network.
	const write = `set -e; touch /other/stray; ln -s ../tasks /all/up
		until wget -qO /tmp/page http://app.marathon.mesos:8080/; do sleep 0.2; done; mv /tmp/page /v/index.html; sleep 1000`
	launch(
		imageTask("writer", "1000", write, mount("volumes/v", "/v")+mount("volumes_v", "/other")+mount("volumes", "/all")),
		imageTask("server", "1001", "touch /www/mine && exec httpd -f -p 8080 -h /www", mount("volumes/v", "/www")),
	)
	m.expect("writer", v1.TaskState_TASK_RUNNING, "")
	m.expect("server", v1.TaskState_TASK_RUNNING, "")
	m.awaitPage(m.Network.Client, "http://"+m.agent.IP+":31002/", "from the app")
	m.Expect("the volume, seen from above", m.Mezzo("exec", "writer", "--", "sh", "-c", "echo /all/v/*"), `^/all/v/index.html /all/v/mine$`)

	launch(imageTask("thief", "1000", "true", mount("volumes/up", "/loot")))
	m.expect("thief", v1.TaskState_TASK_FAILED, "leads out of its volume")
}

// siteHasItsOwnBridge gives the agent a directory for CNI networks, and then adds mesos-bridge to it. The login lacks the
// permission for that network.
func (m *likeMarathon) siteHasItsOwnBridge() {
	tries := 0
	launchUntil := func(message string) { // the master learns of each change a moment later
		m.Until("a task ends with "+message, func() bool {
			tries++
			name := fmt.Sprint("try", tries)
			m.perform(`type: LAUNCH launch { task_infos { ` + imageTask(name, "1000", "true", `network_infos { name: "mesos-bridge" }`) + ` } }`)
			return strings.Contains(m.AwaitFirst(m.t, name, v1.TaskState_TASK_FINISHED).GetMessage(), message)
		})
	}
	dir := m.Dir + "/cni"
	m.agent.Run("mkdir", dir)
	m.agent.Kill()
	m.agent.StartWith("--network_cni_config_dir="+dir, "--network_cni_plugins_dir="+dir)
	launchUntil("exited with status 0")
	m.Write("cni/bridge.conf", `{"name": "mesos-bridge", "cniVersion": "1.0.0", "type": "bridge"}`)
	launchUntil("use_host network:mesos-bridge")
	m.awaitPage(m.Network.Client, "http://"+m.agent.IP+":31001/", "from the app")
}

// roleIsRefused asks for a role with UPDATE_FRAMEWORK, and for another one in a subscription at a new master.
func (m *likeMarathon) roleIsRefused() {
	// awaitOffer then leaves the resources to the other roles.
	awaitOffer := func(role string) {
		o := m.AwaitOffer(m.t, func(o *v1.Offer) bool { return o.GetAllocationInfo().GetRole() == role })
		if err := errors.Join(m.Suppress(m.t.Context(), role), m.Decline(m.t.Context(), nil, o)); err != nil {
			m.t.Fatal(err)
		}
	}
	refusedThenAllowed := func(role string) {
		rule := "acl allow marathon register_frameworks " + role
		m.Until("the refusal is explained", func() bool {
			out, _ := m.Network.Client.Shell().Run("mezzo frameworks explain marathon")
			return strings.Contains(out, "mezzo "+rule)
		})
		m.Expect("the role's explanation", m.Mezzo("frameworks", "explain", "marathon", "--role="+role), "^Role "+role+" is refused", rule)
		if slices.ContainsFunc(m.Offers(), func(o *v1.Offer) bool { return o.GetAllocationInfo().GetRole() == role }) {
			m.t.Errorf("the framework has an offer for the refused role %s", role)
		}
		m.Mezzo(strings.Fields(rule)...)
		awaitOffer(role)
	}

	id := m.FrameworkID()
	update := &wire.Call_UpdateFramework{FrameworkInfo: marathonInfo(id, "*", "marathon/own", "shop"), SuppressedRoles: []string{"*"}}
	err := m.UpdateFramework(m.t.Context(), update)
	if refused, ok := errors.AsType[*scheduler.RefusedError](err); !ok || refused.Status != http.StatusForbidden {
		m.t.Fatalf("UPDATE_FRAMEWORK: got %v, want a refusal", err)
	}
	awaitOffer("marathon/own")
	refusedThenAllowed("shop")

	m.Stop()
	m.Masters[0].Kill()
	m.Masters[0].Start()
	m.Leader()
	m.subscribe(id, "*", "blog")
	awaitOffer("*")
	refusedThenAllowed("blog")
}
