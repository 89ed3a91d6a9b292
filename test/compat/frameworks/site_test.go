package frameworks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

const (
	// masterIP makes the master ask for TLS, unless --allow_plaintext says otherwise: its clients come from 127.0.0.1.
	masterIP = "127.0.0.2"
	// nobody is the Unix user of the frameworks and their tasks.
	nobody = 65534
	// patience bounds each wait. A step may start a dozen JVMs, which takes longer than testenv.Timeout on a busy machine.
	patience = 15 * time.Minute
	// cheapJVM halves the CPU time of a JVM that runs only briefly.
	cheapJVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
)

// installation returns the directory that a variable names, or skips the test.
func installation(t *testing.T, variable, name string) string {
	t.Helper()
	dir := os.Getenv(variable)
	if dir == "" {
		t.Skipf("%s is not set: set it to an installation as docs/frameworks/%s.md describes it", variable, name)
	}
	testenv.NeedRoot(t, "runs the framework as another user")
	return dir
}

// site is a closed cluster with two agents, on which one framework runs as its page says.
type site struct {
	t      *testing.T
	name   string // of the framework, its page and its login
	srv    string // stands for the page's /srv, and belongs to nobody
	work   string // contains the work_dirs of the daemons
	master string // host:port
	admin  native.User
	// changes are pairs of a text of the page and its replacement. The first that matches wins.
	changes []string

	env      []string // of the framework's commands and its executors
	daemons  []*native.Process
	programs []*program
}

// newSite starts the cluster, and lets the framework in. path, if not empty, is a further directory for the PATH.
func newSite(t *testing.T, name, path string, masterFlags ...string) *site {
	t.Helper()
	port := testenv.FreePort()
	s := &site{t: t, name: name, srv: native.ShortDir(t), master: net.JoinHostPort(masterIP, port)}
	s.work, _ = daemons.Workspace(t)
	s.admin = native.NewUser(t, s.master)
	s.changes = []string{"h1:5050,h2:5050,h3:5050", s.master, "h1:5050", s.master, "/srv", s.srv, "h1", "127.0.0.1"}
	s.replace("--unix-user "+name, "--unix-user nobody")
	path = strings.TrimSuffix(s.srv+"/bin:"+path, ":") + ":/usr/local/bin:/usr/bin:/bin"
	s.env = []string{"PATH=" + path, "JAVA_TOOL_OPTIONS=" + cheapJVM}
	s.asRoot("chmod 755 /srv " + s.work + "; mkdir /srv/bin /srv/in /srv/login; ln -s " + native.Binary(t) + " /srv/bin/mezzo")

	masterDir := filepath.Join(s.work, "m")
	args := []string{"master", "--ip=" + masterIP, "--port=" + port, "--work_dir=" + masterDir, "--no-insecure"}
	s.daemons = append(s.daemons, native.Launch(t, append(args, masterFlags...)...))
	token := native.JoinToken(t, "agent", masterDir)
	for i, ip := range []string{"127.0.0.1", "127.0.0.3"} {
		dir, ports := filepath.Join(s.work, "a"+strconv.Itoa(i)), 31200+100*i
		agent := daemons.LaunchAgent(t, s.master, dir, "--ip="+ip, "--hostname="+ip, "--port="+testenv.FreePort(),
			"--no-insecure", "--join="+token,
			fmt.Sprintf("--resources=cpus:2;mem:4096;disk:8192;ports:[%d-%d]", ports, ports+99), "--executor_registration_timeout=15mins",
			fmt.Sprintf(`--executor_environment_variables={"PATH":%q,"JAVA_TOOL_OPTIONS":%q}`, path, cheapJVM))
		s.daemons = append(s.daemons, agent)
	}
	testenv.Until(t, "both agents are active", func() bool {
		out, _ := s.admin.Output(t, "agents")
		return strings.Count(out, " ACTIVE") == 2
	})
	s.asRoot(s.example("admit") + "cp " + masterDir + "/identity/authority.crt /srv/login; chmod 600 /srv/login/secret")
	return s
}

// newJVMSite is like newSite, for a framework that uses libmesos.so, and so must use TLS.
func newJVMSite(t *testing.T, name string) *site {
	t.Helper()
	// The user nobody may be unable to read the checkout, so the agents get a copy of the library.
	dir := native.ShortDir(t)
	const script = `chmod 755 "$0"; install "$1" "$0/libmesos.so"`
	if out, err := exec.Command("sh", "-ec", script, dir, native.Libmesos(t)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Setenv("MEZZO_LIBMESOS", filepath.Join(dir, "libmesos.so"))
	s := newSite(t, name, "", "--allow_plaintext=")
	s.replace("/usr/lib/mezzo", dir)
	return s
}

// example returns a block of the framework's page.
func (s *site) example(block string) string {
	s.t.Helper()
	return testenv.Example(s.t, "../../../docs/frameworks/"+s.name+".md", block)
}

// replace makes all later commands and files use another text than the page does.
func (s *site) replace(pairs ...string) { s.changes = append(pairs, s.changes...) }

// local fits a text of the page to this site.
func (s *site) local(text string) string { return strings.NewReplacer(s.changes...).Replace(text) }

// write creates a file below /srv.
func (s *site) write(path, content string) {
	s.t.Helper()
	path = s.local(path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(s.local(content)), 0o755); err != nil {
		s.t.Fatal(err)
	}
}

// read returns the content of all files that match a pattern.
func (s *site) read(pattern string) string {
	paths, _ := filepath.Glob(s.local(pattern))
	var all []byte
	for _, path := range paths {
		content, _ := os.ReadFile(path) // a missing part shows in the result
		all = append(all, content...)
	}
	return string(all)
}

// asRoot runs a script as the cluster's admin.
func (s *site) asRoot(script string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), "sh", "-ec", s.local(script))
	cmd.Env = slices.Concat(os.Environ(), s.env, []string{"MEZZO_MASTER=" + s.master, "HOME=" + s.admin.Home})
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// program is a script of the framework's user.
type program struct {
	output testenv.Output
	done   chan struct{} // closed when it has exited
	err    error         // valid once done is closed
	daemon bool          // it must not exit
}

// start starts a script as nobody. All its processes are killed when the test ends.
func (s *site) start(script string) *program {
	s.t.Helper()
	if len(s.programs) == 0 {
		s.asRoot("chown -hR nobody /srv")
	}
	p := &program{done: make(chan struct{})}
	cmd := exec.Command("sh", "-ec", s.local(script))
	cmd.Dir, cmd.Env = s.srv, slices.Concat(s.env, []string{"HOME=" + s.srv, "USER=nobody", "LOGNAME=nobody", "LANG=C.UTF-8"})
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &p.output, &p.output, time.Minute
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	s.programs = append(s.programs, p)
	s.t.Cleanup(func() {
		// Once the script and all its processes have ended, another process may have the ID. While one is left, none can.
		if cmd.Process.Signal(syscall.Signal(0)) == nil || syscall.Kill(cmd.Process.Pid, 0) != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may have ended
		}
		<-p.done
		if out := p.output.String(); s.t.Failed() {
			s.t.Logf("the output of\n%s\nends with:\n%s", script, out[max(0, len(out)-6000):])
		}
	})
	return p
}

func (p *program) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// serve starts a script that must run until the test ends.
func (s *site) serve(script string) *program {
	s.t.Helper()
	p := s.start(script)
	p.daemon = true
	return p
}

// run runs a script that must succeed, and returns its output.
func (s *site) run(script string) string {
	s.t.Helper()
	p := s.start(script)
	s.until("the script has ended", p.exited)
	if p.err != nil {
		s.t.Fatalf("%s: %v", script, p.err)
	}
	return p.output.String()
}

// until waits for a condition. It gives up as soon as the framework's daemon has exited, or a task has failed.
func (s *site) until(what string, met func() bool) {
	s.t.Helper()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for deadline := time.Now().Add(patience); !met(); <-tick.C {
		tasks := s.tasks()
		switch {
		case slices.ContainsFunc(s.programs, func(p *program) bool { return p.daemon && p.exited() }):
			s.t.Fatalf("the framework has exited while the test waited until %s", what)
		case tasks[views.TaskFailed]+tasks[views.TaskError] > 0, time.Now().After(deadline):
			list, _ := s.admin.Output(s.t, "ps", "-a")
			logs, _ := exec.Command("find", s.work, "-name", "stderr", "-exec", "tail", "-vn30", "{}", "+").Output()
			s.t.Fatalf("gave up waiting until %s:\n%s\n%s", what, list, logs)
		}
	}
}

// tasks returns the number of tasks in each state.
func (s *site) tasks() map[views.TaskState]int {
	s.t.Helper()
	var list views.List[views.Task]
	if err := json.Unmarshal([]byte(s.admin.Must(s.t, "ps", "-a", "-o", "json")), &list); err != nil {
		s.t.Fatal(err)
	}
	states := map[views.TaskState]int{}
	for _, task := range list.Items {
		states[task.State]++
	}
	return states
}

// finish checks that the framework has run tasks and ends them all, and that its secret is in no log and no sandbox.
func (s *site) finish() {
	s.t.Helper()
	s.until("all tasks have ended", func() bool {
		tasks := s.tasks()
		return len(tasks) > 0 && tasks[views.TaskStaging]+tasks[views.TaskStarting]+tasks[views.TaskRunning] == 0
	})
	secret := s.read("/srv/login/secret")
	for _, d := range s.daemons {
		if strings.Contains(d.Log(), secret) {
			s.t.Errorf("the secret is in the log of %v", d)
		}
	}
	for _, p := range s.programs {
		if strings.Contains(p.output.String(), secret) {
			s.t.Error("the secret is in the framework's output")
		}
	}
	// The secret's own file shows that the search works.
	found, _ := exec.Command("grep", "-rlsF", "-D", "skip", "-e", secret, s.work, s.srv).Output()
	if want := s.local("/srv/login/secret"); string(bytes.TrimSpace(found)) != want {
		s.t.Errorf("the secret must be only in %s, but is in:\n%s", want, found)
	}
}

// writeWords writes a text to /srv/in/words, and returns how often each word occurs in it.
func (s *site) writeWords() map[string]int {
	var text strings.Builder
	counts := map[string]int{}
	for line := range 1000 {
		for i := range 10 {
			word := "w" + strconv.Itoa(line*(i+1)%(97+i))
			counts[word]++
			text.WriteString(word + " ")
		}
		text.WriteString("\n")
	}
	s.write("/srv/in/words", text.String())
	return counts
}

// counted returns the result in /srv/out/part-*. Each line there has a word and its count.
func (s *site) counted() map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(s.read("/srv/out/part-*")) {
		word, number, _ := strings.Cut(strings.TrimSpace(line), "\t")
		n, _ := strconv.Atoi(number) // a wrong line shows in the result
		counts[word] += n
	}
	return counts
}

func (s *site) checkCounted(want map[string]int) {
	s.t.Helper()
	if got := s.counted(); !maps.Equal(got, want) {
		s.t.Errorf("the counts are %v, want %v", got, want)
	}
}
