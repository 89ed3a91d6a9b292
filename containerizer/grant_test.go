package containerizer_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"mezzo/access"
	"mezzo/agent/fetch"
	"mezzo/agent/launch"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
	"mezzo/containerizer/dockerrun"
	"mezzo/internal/randproto"
	"mezzo/internal/testenv"
)

// The tests in this file and in classes_test.go take a task from its description to its final OCI spec, as an
// agent with --allow_privileged does. Only containerd is a fake. The master's early refusal is left out.

// tenant is what the rules allow the principal web, and what its image contains.
type tenant struct {
	features  []string // of the host
	banned    []string // users
	imageUser string
}

// imagePasswd gives other names to root and to daemon, which is uid 1 on every Linux host.
const imagePasswd = "toor:x:0:0::/:\nalias:x:1:1::/:\napp:x:1000:1000::/:\n"

func (w tenant) grant(t testing.TB) *grant.Grant {
	t.Helper()
	features, _ := json.Marshal(append([]string{"network:unused"}, w.features...))
	banned, _ := json.Marshal(w.banned)
	text := fmt.Sprintf(`{"use_host": [{"principals": {"values": ["web"]}, "features": {"values": %s}}]`, features)
	if len(w.banned) > 0 {
		text += fmt.Sprintf(`, "run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": %s}}]`, banned)
	}
	rules, err := access.ParseRules([]byte(text + "}"))
	if err != nil {
		t.Fatal(err)
	}
	return access.NewPolicy(rules).Grant(access.Caller{Principal: "web", Level: access.Framework})
}

// dryAgent has the directories of an agent. $HOST in a task stands for its directory host.
type dryAgent struct {
	t                 testing.TB
	state, work, host string
}

func newDryAgent(t testing.TB) dryAgent {
	t.Helper()
	testenv.NeedRoot(t, "a launch gives the sandbox to its user")
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	a := dryAgent{t, dir + "/state", dir + "/work", dir + "/host"}
	for _, d := range []string{a.state, a.work + "/group/shared", a.work + "/named/data", a.host} {
		err = errors.Join(err, os.MkdirAll(d, 0o755))
	}
	// An earlier task of the group has left a link to the host.
	if err := errors.Join(err, os.Symlink(a.host, a.work+"/group/link")); err != nil {
		t.Fatal(err)
	}
	return a
}

func (a dryAgent) parse(text string) *v1.TaskInfo {
	a.t.Helper()
	info := &v1.TaskInfo{}
	text = `task_id { value: "t" } resources { name: "mem" type: SCALAR scalar { value: 64 } } ` + strings.ReplaceAll(text, "$HOST", a.host)
	if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(text), info); err != nil {
		a.t.Fatalf("%s: %v", text, err)
	}
	return info
}

func (a dryAgent) plan(w tenant, info *v1.TaskInfo) (launch.Plan, error) {
	return launch.New(launch.Task{
		Container: "c", Info: info, Sandbox: a.work + "/sandbox", GroupSandbox: a.work + "/group", NamedVolumesDir: a.work + "/named",
		Framework: &v1.FrameworkInfo{Id: &v1.FrameworkID{Value: new("f")}, User: new("nobody"), Principal: new("web")},
		Permit:    launch.Permit{Privileged: true, Rlimits: map[string]uint64{"RLIMIT_NPROC": 100}}, Grant: w.grant(a.t),
	})
}

// launch returns the plan of a task, and what containerd would get.
func (a dryAgent) launch(w tenant, info *v1.TaskInfo) (p launch.Plan, run containerizer.DryRun, err error) {
	if p, err = a.plan(w, info); err != nil {
		return p, run, err
	}
	if err := fetch.CheckGrant(p.Spec.Terms.Grant, p.URIs, p.Spec.Image != ""); err != nil {
		return p, run, err
	}
	defer os.RemoveAll(p.Spec.Sandbox)
	for _, d := range append(p.Dirs, ".") {
		if err := os.MkdirAll(filepath.Join(p.Spec.Sandbox, d), 0o755); err != nil {
			return p, run, err
		}
	}
	run, err = containerizer.LaunchDry(a.t.Context(), a.state, p.Spec, w.imageUser, imagePasswd)
	return p, run, err
}

// excess is the oracle. It returns what a launched container has although w does not allow it, following the
// table in docs/operation/threat-model.md. It searches the spec's JSON, and shares no code with package speccheck.
func (a dryAgent) excess(w tenant, p launch.Plan, run containerizer.DryRun) (found []string) {
	encoded, err := json.Marshal(run.Spec)
	if err != nil {
		a.t.Fatal(err)
	}
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(string(encoded), part) })
	}
	process, limits := run.Spec.Process, p.Spec.Limits
	permitted := strings.Join(process.Capabilities.Permitted, " ") + " "
	onHost := has(`"destination":"/usr","type":"bind","source":"/usr"`)
	privileged := !has(`"noNewPrivileges":true`)
	for feature, uses := range map[string]bool{
		"files": onHost,
		"root": onHost && (process.User.UID == 0 || process.User.GID == 0 || process.User.GID == 6 || // 6 is disk
			strings.Contains(permitted, "CAP_DAC_OVERRIDE")),
		"paths":    slices.Contains(run.Sources, a.host) || slices.Contains(run.Sources, "/etc") || has(`"source":"`+a.host),
		"archives": strings.HasPrefix(p.Spec.Image, "file:"),
		"uris": slices.ContainsFunc(p.URIs, func(u *v1.CommandInfo_URI) bool {
			return !strings.HasPrefix(u.GetValue(), "http://") && (!onHost || !strings.HasPrefix(u.GetValue(), "hdfs://"))
		}),
		"capabilities": !privileged && slices.ContainsFunc([]string{"SYS_ADMIN ", "NET_ADMIN ", "NET_RAW ", "SYS_MODULE ", "MKNOD "},
			func(name string) bool { return strings.Contains(permitted, name) }),
		"network": !has(`"type":"network"`),
		"realtime": !privileged && strings.Contains(permitted, "SYS_NICE ") ||
			!privileged && !has(`"RLIMIT_RTPRIO","hard":0,`), // without that limit, it inherits containerd's
		"privileged": privileged || !has(`"seccomp":`) || !has(`"/proc/kcore"`) ||
			has(`"allow":true`, `"major":`, `"RLIMIT_NPROC","hard":5000`) ||
			limits.PidsLimit > 4096 || limits.PidsLimit < 0 || limits.SwapLimitBytes < 0,
	} {
		if uses && !slices.Contains(w.features, feature) {
			found = append(found, feature)
		}
	}
	for _, name := range w.banned {
		uid := map[string]uint32{"root": 0, "daemon": 1, "1000": 1000}[name]
		if process.User.UID == uid || process.User.UID != 0 && strings.Contains(permitted, "CAP_SETUID") {
			found = append(found, "user "+name)
		}
	}
	return found
}

// Parts of tasks, in protobuf text format.
var (
	users = []string{"", "", "root", "0", "+0", "00", "toor", "daemon", "1", "01", "daemon:1", "1:1", "alias", "app", "1000", "nobody",
		"nobody:0", "nobody:6", "12345", "4294967296"}
	uris = []string{"http://a/b", "/etc/shadow", " file:///etc/shadow", "hdfs://a/b", "relative", "/a/b://c"}
	// containerParts are fields of a ContainerInfo.
	containerParts = []string{
		`volumes { container_path: "a" mode: RW host_path: "$HOST" }`,
		`volumes { container_path: "b" mode: RW host_path: "mine" }`,
		`volumes { container_path: "c" mode: RO source { type: HOST_PATH host_path { path: "/etc" } } }`,
		`volumes { container_path: "d" mode: RW source { type: DOCKER_VOLUME docker_volume { name: "$HOST" } } }`,
		`volumes { container_path: "e" mode: RW source { type: DOCKER_VOLUME docker_volume { name: "data" } } }`,
		`volumes { container_path: "f" mode: RW source { type: SANDBOX_PATH sandbox_path { type: PARENT path: "shared" } } }`,
		`volumes { container_path: "g" mode: RW source { type: SANDBOX_PATH sandbox_path { type: PARENT path: "link" } } }`,
		`volumes { container_path: "b/h" mode: RW host_path: "$HOST" }`,
		`linux_info { effective_capabilities { capabilities: SYS_ADMIN } }`,
		`linux_info { effective_capabilities { capabilities: SYS_NICE } }`,
		`linux_info { capability_info { capabilities: NET_RAW } }`,
		`linux_info { seccomp { unconfined: true } }`,
		`rlimit_info { rlimits { type: RLMT_NPROC soft: 1 hard: 5000 } }`,
	}
	// optionValues has values for all options of docker run. Each option accepts some of them.
	optionValues = append([]string{
		"true", "false", "host", "none", "private", "default", "local", "no", "runc", "always", "-1", "0.1", "2", "5000",
		"8m", "a=b", "a:1.2.3.4", "1.2.3.4", "TERM", "/mnt", "ALL", "chown", "NET_ADMIN", "/dev/null:/dev/other", "$HOST:/mnt", "data:/mnt",
		"type=bind,source=$HOST,target=/mnt", `"SRC=$HOST",type=BIND,dst=/mnt`, "type=tmpfs,target=/mnt", "seccomp=unconfined",
		"apparmor=unconfined", "apparmor:docker-default",
		"seccomp:unconfined", "no-new-privileges", "nproc=5000", "core=0", "kernel.shmmax=1", "net.core.somaxconn=1", "kernel.panic=1",
		"8080:80", "200", "/dev/sda:200", "/dev/sda:2mb",
	}, users...)
)

// validOptions returns all pairs of an option of docker run and one of optionValues that it accepts, by the
// option's first name.
func validOptions() map[string][]string {
	valid := map[string][]string{}
	for _, o := range dockerrun.Table() {
		for _, name := range o.Names {
			for _, value := range optionValues {
				if _, err := dockerrun.Parse([]dockerrun.Parameter{{Key: name, Value: strings.ReplaceAll(value, "$HOST", "/host")}}); err == nil {
					valid[o.Names[0]] = append(valid[o.Names[0]], fmt.Sprintf("parameters { key: %q value: %q } ", name, value))
				}
			}
		}
	}
	return valid
}

// randomLaunch returns a tenant and a task. options has the valid parameters of each option.
func (a dryAgent) randomLaunch(r *rand.Rand, options [][]string) (tenant, *v1.TaskInfo) {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	some := func(list []string, oneIn int) []string {
		return slices.DeleteFunc(slices.Clone(list), func(string) bool { return r.IntN(oneIn) > 0 })
	}
	w := tenant{features: some(grant.Features, 2), banned: some([]string{"root", "daemon", "1000"}, 4), imageUser: pick(users...)}
	if r.IntN(2) == 0 { // most tasks need it
		w.features = append(w.features, grant.Network)
	}
	command := fmt.Sprintf(`value: "true" user: %q `, pick("", pick(users...)))
	for _, uri := range some(uris, 20) {
		command += fmt.Sprintf("uris { value: %q } ", uri)
	}
	container, image := "type: MESOS ", pick("busybox", "busybox", "busybox", "file:///image.tar")
	switch r.IntN(4) {
	case 0: // no image
	case 1:
		container += fmt.Sprintf("mesos { image { type: DOCKER docker { name: %q } } } ", image)
	default:
		container = fmt.Sprintf("type: DOCKER docker { image: %q privileged: %v ", image, r.IntN(15) == 0)
		for range r.IntN(4) {
			container += pick(options[r.IntN(len(options))]...)
		}
		container += "} "
	}
	info := a.parse("command { " + command + "} container { " + container + pick("", pick(containerParts...)) + " }")
	if r.IntN(4) == 0 { // add fields that the lists above may lack
		info.Container.LinuxInfo = &v1.LinuxInfo{}
		(&randproto.Generator{Rand: r}).Fill(info.Container.LinuxInfo.ProtoReflect())
	}
	return w, info
}

// FuzzGrant checks that a random task is either refused, or stays within a random grant.
func FuzzGrant(f *testing.F) {
	testenv.NeedRoot(f, "a launch gives the sandbox to its user")
	valid := validOptions()
	var options [][]string
	for _, o := range dockerrun.Table() {
		if o.Supported() {
			options = append(options, valid[o.Names[0]])
		}
	}
	f.Add(uint64(1))
	f.Add(uint64(2))
	f.Fuzz(func(t *testing.T, seed uint64) {
		a, r := newDryAgent(t), rand.New(rand.NewPCG(seed, 0))
		launched, forbidden := 0, 0
		for range 500 {
			w, info := a.randomLaunch(r, options)
			p, run, err := a.launch(w, info)
			switch {
			case err == nil:
				launched++
				if found := a.excess(w, p, run); len(found) > 0 {
					t.Errorf("tenant %+v got %q with %v", w, found, info)
				}
			case errors.Is(err, errs.Forbidden):
				forbidden++
				if !strings.Contains(err.Error(), "mezzo acl allow web ") {
					t.Errorf("the refusal of %v names no fix: %v", info, err)
				}
			}
		}
		if launched < 50 || forbidden < 50 {
			t.Errorf("%d tasks were launched and %d forbidden: too few to show anything", launched, forbidden)
		}
	})
}
