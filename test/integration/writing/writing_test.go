package writing

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"go/format"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/views"
	"mezzo/client"
	"mezzo/client/mesoshttp"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

const (
	page = "../../../docs/frameworks/writing.md"
	// dirVariable passes the directory with the programs to the test's second process; see netns.Run.
	dirVariable = "MEZZO_TEST_WRITING_DIR"
	// gateAddress is where the tasks report that they run.
	gateAddress = netns.ObserverIP + ":8000"
)

// TestWritingAFramework runs the commands of the page. It then kills each framework, and the leader, while tasks run.
func TestWritingAFramework(t *testing.T) {
	native.Binary(t)
	testenv.NeedContainerd(t)
	testenv.NeedProgram(t, "go", "python3", "curl")
	if os.Getenv(dirVariable) == "" { // The namespaces don't reach the module proxy.
		t.Setenv(dirVariable, buildPrograms(t))
	}
	netns.Run(t, func(n *netns.Network) {
		s := newSite(t, n)
		s.followPage()
		for _, program := range []string{"python3 batch.py", "batch/batch"} {
			s.checkResume(program)
			s.checkFailures(program)
		}
		s.checkResultFile()
		s.checkRefusal()
		s.checkRemovedAgent()
	})
}

// buildPrograms returns a new directory with the page's files, in which it has built the Go program.
func buildPrograms(t *testing.T) string {
	dir, source := t.TempDir(), testenv.Example(t, page, "main.go")
	if formatted, err := format.Source([]byte(source)); string(formatted) != source {
		t.Errorf("the Go program is not as gofmt writes it: %v", err)
	}
	checkout, err := filepath.Abs("../../..")
	check(t, err)
	check(t, os.Mkdir(dir+"/batch", 0o755))
	check(t, os.WriteFile(dir+"/batch/main.go", []byte(source), 0o644))
	check(t, os.WriteFile(dir+"/batch.py", []byte(testenv.Example(t, page, "batch.py")), 0o644))
	check(t, os.CopyFS(dir+"/lib", os.DirFS(checkout+"/client/python/src"))) // instead of pip, which TestClient covers
	build := exec.CommandContext(t.Context(), "sh", "-ec", testenv.Example(t, page, "build", "$HOME/src/mezzo", "'"+checkout+"'"))
	build.Dir = dir
	// Without cgo, as in the Makefile, the build cache has the libraries. The checkout's build has verified their checksums.
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GONOSUMDB=*")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the page's build has failed: %v\n%s", err, out)
	}
	return dir
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a secured cluster with the framework's account, and without any rule.
type site struct {
	*netns.Cluster
	t     *testing.T
	dir   string         // the reader's directory
	store *client.Client // has the framework's credentials
	gate  *gate
}

func newSite(t *testing.T, n *netns.Network) *site {
	s := &site{t: t, dir: os.Getenv(dirVariable), gate: &gate{runs: map[string]int{}, opened: map[string]chan struct{}{}}}
	s.Cluster = netns.StartCluster(n, netns.Options{Agents: 1, MasterFlags: []string{"--allocation_interval=50ms"}})
	n.Client.Shell().Succeeds("set -e; cd " + s.dir + "\n" + testenv.Example(t, page, "admit"))
	text, err := os.ReadFile(s.dir + "/secret")
	check(t, err)
	secret := strings.TrimSpace(string(text))
	n.Client.Shell().Succeeds(testenv.Example(t, page, "upload", "busybox.tar", strings.TrimPrefix(n.Busybox(), "file://")))
	s.store = client.New(client.Config{
		Masters: client.Addresses(strings.Split(s.MasterList, ",")),
		HTTP:    mesoshttp.NewHTTP(s.TLS, &v1.Credential{Principal: new("batch"), Secret: &secret}),
	})
	listener := n.Client.Listen(gateAddress)
	go func() { _ = http.Serve(listener, s.gate) }() // it ends with the test
	return s
}

// followers returns the addresses of the masters that don't lead. With these, a framework must follow a redirect.
func (s *site) followers() (addresses []string) {
	for _, m := range netns.Without(s.Masters, s.Leader()) {
		addresses = append(addresses, m.IP+":5050")
	}
	return addresses
}

// start starts a script in the reader's directory and environment.
func (s *site) start(script string) *netns.Process {
	environment := testenv.Example(s.t, page, "environment",
		"h1:5050,h2:5050,h3:5050", strings.Join(s.followers(), ","), "busybox", "upload://busybox")
	p := s.Client.Spawn("sh", "-ec", "cd "+s.dir+"\nexport PYTHONPATH="+s.dir+"/lib\n"+environment+script)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("%s\n%s", script, p.Output())
		}
	})
	return p
}

// expect waits for a process, and checks its exit code and its stdout.
func (s *site) expect(p *netns.Process, code int, stdout string) {
	s.t.Helper()
	if got := p.Wait(); got != code || p.Stdout.String() != stdout {
		s.t.Fatalf("got the exit code %d and %q; want %d and %q", got, p.Stdout.String(), code, stdout)
	}
}

// followPage runs the page's commands, and compares their output with the page's.
func (s *site) followPage() {
	// The program must resume whenever it is killed, so the shorter times don't make the result depend on the machine.
	shorter := strings.NewReplacer("KILL 5", "KILL 1", "sleep 10", "sleep 2")
	for _, step := range [][2]string{{"run-python", "output-python"}, {"crash", "output-crash"}, {"run-go", "output-go"}} {
		output := strings.ReplaceAll(testenv.Example(s.t, page, step[1]), "    ", "")
		s.expect(s.start(shorter.Replace(testenv.Example(s.t, page, step[0]))), 0, shorter.Replace(output))
	}
	var tasks views.List[views.Task]
	check(s.t, json.Unmarshal([]byte(s.Mezzo("ps", "-a", "-o", "json")), &tasks))
	printed := map[string]int{}
	for _, task := range tasks.Items {
		printed[s.Mezzo("logs", task.ID)]++
	}
	if want := map[string]int{"one\n": 1, "two\n": 1, "three\n": 1, "four\n": 1}; !maps.Equal(printed, want) {
		s.t.Errorf("the tasks have printed %v, want %v", printed, want)
	}
	if removed := s.Get(operator.Call_GET_FRAMEWORKS).GetGetFrameworks().GetCompletedFrameworks(); len(removed) != 3 {
		s.t.Errorf("%d of the 3 runs have removed their framework", len(removed))
	}
	curl := s.start(testenv.Example(s.t, page, "state", "h1:5050", s.followers()[0]) + testenv.Example(s.t, page, "clear"))
	curl.Wait()
	s.Expect("the stored state", curl.Output(), `"echo four":\{"state":"TASK_FINISHED".*"value":null\}$`)
}

// storedState is the state that both programs store.
type storedState struct {
	FrameworkID string                       `json:"framework_id"`
	Tasks       map[string]map[string]string `json:"tasks"`
}

// checkResume interrupts a program in four ways, and checks that each command runs exactly once.
func (s *site) checkResume(program string) {
	prefix := program[:2] + "-"
	command := func(name string) string { return "wget -qO- http://" + gateAddress + "/" + prefix + name }
	line, output, want := "exec "+program, "", map[string]int{}
	for _, name := range []string{"early", "unseen", "late", "unlaunched"} {
		line += " '" + command(name) + "'"
		output += "TASK_FINISHED " + command(name) + "\n"
		want[prefix+name] = 1
	}
	var state storedState
	var version uint64
	awaitState := func(name, wanted string) {
		s.Until(name+" is stored as "+wanted, func() bool {
			var err error
			version, err = s.store.LoadFrameworkState(s.t.Context(), &state)
			return err == nil && state.Tasks[command(name)]["state"] == wanted
		})
	}

	// One task ends before the kill, one while no framework runs, and one after the restart.
	suppressed, declined := s.countRefusals()
	first := s.start(strings.TrimSuffix(line, " '"+command("unlaunched")+"'"))
	s.gate.open(prefix + "early")
	awaitState("early", "TASK_FINISHED")
	awaitState("unseen", "TASK_RUNNING")
	awaitState("late", "TASK_RUNNING")
	s.Until("the framework has suppressed and declined its offers", func() bool {
		nowSuppressed, nowDeclined := s.countRefusals()
		return nowSuppressed > suppressed && nowDeclined > declined
	})
	first.Signal(syscall.SIGKILL)
	first.Wait()
	s.gate.open(prefix + "unseen")
	s.Until("only one task runs", func() bool { return strings.Count(s.Agents[0].Processes("^wget "), "\n") == 1 })

	// This is the state after a kill between saving a task and launching it.
	awaitState("late", "TASK_RUNNING")
	agent := state.Tasks[command("late")]["agent"]
	state.Tasks[command("unlaunched")] = map[string]string{"state": "TASK_STAGING", "id": prefix + "lost", "agent": agent}
	_, err := s.store.SaveFrameworkState(s.t.Context(), version, state)
	check(s.t, err)
	second := s.start(line)
	s.gate.open(prefix + "unlaunched")
	awaitState("unseen", "TASK_FINISHED")
	awaitState("unlaunched", "TASK_FINISHED")

	// Of two instances, one must exit. The other then loses its leader.
	loser, survivor := second, s.start(line)
	s.Until("one instance has exited", func() bool { return loser.Ended() || survivor.Ended() })
	if !loser.Ended() { // It was in the middle of a call, and has subscribed again.
		loser, survivor = survivor, loser
	}
	s.expect(loser, 1, "")
	leader := s.Leader()
	leader.Kill()
	s.gate.open(prefix + "late")
	s.expect(survivor, 0, output)
	s.Expect("the log after the leader's death", survivor.Output(), "trying again|no subscription")
	leader.Start()

	if runs := s.gate.takeRuns(); !maps.Equal(runs, want) {
		s.t.Errorf("%s: the commands ran %v times, want %v", program, runs, want)
	}
}

// countRefusals returns how many calls of SUPPRESS and of DECLINE the leader has received.
func (s *site) countRefusals() (suppressed, declined float64) {
	_, answer := s.Call(&operator.Call{Type: operator.Call_GET_METRICS.Enum(), GetMetrics: &operator.Call_GetMetrics{}})
	values := map[string]float64{}
	for _, m := range answer.GetGetMetrics().GetMetrics() {
		values[m.GetName()] = m.GetValue()
	}
	return values["master/messages_suppress_offers"], values["master/messages_decline_offers"]
}

// checkFailures checks that a program reports a failed command, and exits if it can't trust the master or has a wrong secret.
func (s *site) checkFailures(program string) {
	command := "exit 3 # " + program
	s.expect(s.start(program+" '"+command+"'"), 1, "TASK_FAILED "+command+"\n")
	stranger := httptest.NewTLSServer(nil)
	stranger.Close()
	foreign := s.Write("foreign.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: stranger.Certificate().Raw})))
	for _, wrong := range []struct{ change, reason string }{
		{"cp " + foreign + " authority.crt", "certificate verify failed|unknown authority"},
		{"echo wrong > secret", "wrong user name or secret"},
	} {
		p := s.start(fmt.Sprintf("cp -r . %s; cd %[1]s; %s; exec %s true", s.t.TempDir(), wrong.change, program))
		s.expect(p, 1, "")
		s.Expect(wrong.change, p.Output(), wrong.reason)
	}
}

// checkResultFile makes the Python program read a result from a file, as the page describes.
func (s *site) checkResultFile() {
	source := testenv.Example(s.t, page, "batch.py", "self.output(key)", `self.read_file(key, "score.json").decode()`)
	const command = "echo 0.97 > $MESOS_SANDBOX/score.json"
	s.expect(s.start("python3 "+s.Write("file.py", source)+" '"+command+"'"), 0, "TASK_FINISHED "+command+" -> 0.97\n")
}

// checkRefusal takes the container out of the Python program. The task's one update must name the fix, and all missing permissions.
func (s *site) checkRefusal() {
	source := testenv.Example(s.t, page, "batch.py", `"batch", login)`, `"batch", login, user="root")`, `os.environ["IMAGE"]`, `""`)
	p := s.start("python3 " + s.Write("bare.py", source) + " id")
	s.expect(p, 1, "TASK_ERROR id\n")
	s.Expect("the refusal", p.Output(),
		`TASK_ERROR give the task an image, .* "root" is equal to root .* mezzo acl allow batch use_host files network root$`)
}

// checkRemovedAgent checks that both programs notice when an admin removes the unreachable agent of a task that the leader does not
// know, as after a failover. The leader sends no update about such a task. This check leaves the cluster without an agent.
func (s *site) checkRemovedAgent() {
	agent := s.Get(operator.Call_GET_AGENTS).GetGetAgents().GetAgents()[0].GetAgentInfo().GetId().GetValue()
	s.Mezzo("admin", "authority", "revoke", s.Agents[0].Name) // This makes the agent unreachable at once.
	s.Agents[0].Kill()

	// The programs wait at the same time, so the Python program gets a directory and an account of its own.
	other := s.t.TempDir()
	s.Client.Shell().Succeeds("set -e; cd " + other + "\n" + testenv.Example(s.t, page, "admit", "batch", "other"))
	python := s.Write("other.py", testenv.Example(s.t, page, "batch.py", `principal="batch"`, `principal="other"`))
	store := fmt.Sprintf(`state -X PUT -d "$(state | sed 's/"value":.*/"value":%s}/')" >/dev/null`,
		`{"framework_id":"","tasks":{"lost":{"state":"TASK_RUNNING","id":"lost","agent":"`+agent+`"}}}`)
	var programs []*netns.Process
	for _, p := range []struct{ dir, account, program string }{{s.dir, "batch", "batch/batch"}, {other, "other", "python3 " + python}} {
		state := testenv.Example(s.t, page, "state", "h1:5050", s.followers()[0], "batch", p.account)
		programs = append(programs, s.start(fmt.Sprintf("cd %s\n{ %s\n} >/dev/null\n%s\nexec %s lost", p.dir, state, store, p.program)))
	}
	for _, p := range programs {
		s.Until("the task is unreachable", func() bool { return strings.Contains(p.Output(), "lost TASK_UNREACHABLE") })
	}
	s.Mezzo("agents", "rm", "--yes", s.Agents[0].Name)
	for _, p := range programs {
		s.expect(p, 1, "TASK_GONE_BY_OPERATOR lost\n")
	}
}

// gate counts the runs of commands, and keeps each running until the test opens the gate for it. A command requests /NAME.
type gate struct {
	mu     sync.Mutex
	runs   map[string]int           // by name
	opened map[string]chan struct{} // by name; closed once the command may end
}

func (g *gate) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/")
	g.mu.Lock()
	g.runs[name]++
	g.mu.Unlock()
	select {
	case <-g.channel(name):
	case <-r.Context().Done():
	}
}

func (g *gate) channel(name string) chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened[name] == nil {
		g.opened[name] = make(chan struct{})
	}
	return g.opened[name]
}

func (g *gate) open(name string) { close(g.channel(name)) }

// takeRuns returns the runs since its previous call.
func (g *gate) takeRuns() map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	runs := g.runs
	g.runs = map[string]int{}
	return runs
}
