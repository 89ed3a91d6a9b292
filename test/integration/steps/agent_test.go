package steps

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/s3"
)

const password = "the-key-of-the-team"

// agent is the only agent of a `mezzo local`, and a client that calls it as a master.
type agent struct {
	*native.Cluster
	user   native.User
	s3     *s3.Server
	client *http.Client
	url    string
	steps  int
}

func start(t *testing.T, args ...string) *agent {
	t.Helper()
	c := native.Start(t, args...)
	a := &agent{Cluster: c, user: native.NewUser(t, c.Master), s3: s3.Fake(t), client: &http.Client{}, url: "http://" + c.Agents[0]}
	if !slices.Contains(args, "--insecure") {
		m, err := enroll.Open(t.Context(), enroll.Config{Dir: c.Dir + "/w/master/identity", Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		a.client.Transport = &http.Transport{TLSClientConfig: authority.Client(m.Identity, authority.Agent), DisableKeepAlives: true}
		a.url = "https://" + c.Agents[0]
	}
	return a
}

// dir returns the directory with the files of a volume of the default team.
func (a *agent) dir(t *testing.T, volume string) string {
	t.Helper()
	return filepath.Join(one(t, a.Dir+"/w/*/volumes/named"), "@default", "@team:default", volume, "data")
}

func one(t *testing.T, pattern string) string {
	t.Helper()
	found, _ := filepath.Glob(pattern)
	if len(found) != 1 {
		t.Fatalf("%s matches %q", pattern, found)
	}
	return found[0]
}

// read returns the content of a file in a volume, or "".
func (a *agent) read(t *testing.T, volume, name string) string {
	t.Helper()
	text, _ := os.ReadFile(filepath.Join(a.dir(t, volume), name))
	return strings.TrimSpace(string(text))
}

// lines counts the lines of the file "log" in a volume.
func (a *agent) lines(t *testing.T, volume string) int {
	t.Helper()
	return len(strings.Fields(a.read(t, volume, "log")))
}

// awaitGrowth waits until a task adds lines to that file.
func (a *agent) awaitGrowth(t *testing.T, volume string) {
	t.Helper()
	before := a.lines(t, volume)
	testenv.Until(t, "the task writes to "+volume, func() bool { return a.lines(t, volume) > before })
}

// run starts a task with a script, and returns its ID.
func (a *agent) run(t *testing.T, script string, flags ...string) string {
	t.Helper()
	return a.user.Must(t, slices.Concat([]string{"run", "-d"}, flags, []string{a.Image, "sh", "-c", script})...)
}

// send makes a request about a step.
func (a *agent) send(t *testing.T, method, id string, o any) (status int, body []byte) {
	t.Helper()
	text, _ := json.Marshal(o)
	r, _ := http.NewRequestWithContext(t.Context(), method, a.url+volumes.StepsPath+"/"+id, bytes.NewReader(text))
	resp, err := a.client.Do(r)
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer resp.Body.Close()
	body, _ = io.ReadAll(resp.Body)
	return resp.StatusCode, body
}

// step is an Order with its ID.
type step struct {
	a     *agent
	id    string
	order volumes.Order
}

func (a *agent) order(s volumes.Step) *step {
	a.steps++
	o := volumes.Order{Team: "default", Step: s}
	for _, r := range s.Repositories() {
		access := a.s3.Access(r.Volume + "/")
		access.Password = password
		o.Access = append(o.Access, access)
	}
	return &step{a, fmt.Sprint("step-", a.steps), o}
}

// ask sends the Order once. The Report is empty while the agent is down.
func (s *step) ask(t *testing.T, wait string) (r volumes.Report) {
	t.Helper()
	status, body := s.a.send(t, http.MethodPut, s.id+"?wait="+wait, s.order)
	if status != 0 && (status != http.StatusOK || json.Unmarshal(body, &r) != nil) {
		t.Fatalf("%d %s", status, body)
	}
	return r
}

// ends waits for the end of the step, and checks its failure.
func (s *step) ends(t *testing.T, want volumes.Failure) (r volumes.Report) {
	t.Helper()
	testenv.Until(t, s.id+" ends", func() bool {
		r = s.ask(t, "5s")
		return r.Ended
	})
	if r.Failure != want {
		t.Fatalf("%s ended with %q (%s), want %q", s.id, r.Failure, r.Error, cmp.Or(want, "success"))
	}
	return r
}

func repository(volume string) volumes.Repository {
	return volumes.Repository{Store: volumes.Store{S3: "s3://" + s3.Bucket}, Volume: volume}
}

func (a *agent) take(take volumes.Take, names ...string) *step {
	take.Point = fmt.Sprint("point-", a.steps)
	for _, name := range names {
		take.Volumes = append(take.Volumes, repository(name))
	}
	return a.order(volumes.Step{Take: &take})
}

func (a *agent) fetch(from string, s volumes.Snapshot, to string) *step {
	return a.order(volumes.Step{Fetch: &volumes.Fetch{From: repository(from), Snapshot: s.ID, Volume: to}})
}

// install orders an Install with a new generation.
func (a *agent) install(s volumes.Snapshot, to string) *step {
	return a.order(volumes.Step{Install: &volumes.Install{Volume: to, Snapshot: s.ID, Generation: int64(a.steps)}})
}

// restore makes a snapshot of one volume the content of another.
func (a *agent) restore(t *testing.T, from string, s volumes.Snapshot, to string) volumes.Report {
	t.Helper()
	a.fetch(from, s, to).ends(t, "")
	return a.install(s, to).ends(t, "")
}

// child returns the agent's child process with a name, or nil.
func (a *agent) child(name string) *os.Process {
	for _, p := range testenv.Handles(name) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid))
		if strings.Contains(string(status), "\nPPid:\t"+strconv.Itoa(a.Daemon.PID())+"\n") {
			return p
		}
	}
	return nil
}
