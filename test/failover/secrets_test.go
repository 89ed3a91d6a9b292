package failover

// Goal: tasks have their secrets, also after masters and agents died, and the values are nowhere else.
// Method: the built binary with --tls; tasks print the hashes of their secrets; then every file of the
// masters and of the agent, every log and what people can read is searched for the values.

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// inFile and inVariable are the values, named for how tasks get them.
const inFile, inVariable = "correct-horse-battery", "staple-in-a-variable"

func hash(value string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(value))) }

func TestSecrets(t *testing.T) {
	dir, _ := workspace(t)
	addrs := addresses(t, 2)
	list := strings.Join(addrs, ",")
	m := &masters{t: t, addrs: addrs}
	first, credentials := filepath.Join(dir, "m0"), filepath.Join(t.TempDir(), "credentials.json")
	const logins = `{"credentials": [{"principal": "ann", "secret": "a", "access": "admin"}]}`
	if err := os.WriteFile(credentials, []byte(logins), 0o600); err != nil {
		t.Fatal(err)
	}
	common := []string{"--masters=" + list, "--credentials=" + credentials}
	m.all = append(m.all, launch(t, append(append(m.args(addrs[0], first), common...), "--tls")...))
	token := func(kind string) (join string) {
		t.Helper()
		testenv.Until(t, "the first master has an authority", func() bool {
			out, err := command(t, "token", kind, "--work_dir="+first)
			_, join, _ = strings.Cut(strings.TrimSpace(out), "--join=")
			return err == nil && join != ""
		})
		return join
	}
	m.all = append(m.all, launch(t, append(append(m.args(addrs[1], filepath.Join(dir, "m1")), common...), "--join="+token("master"))...))
	work := filepath.Join(dir, "a")
	_, port, _ := strings.Cut(addresses(t, 1)[0], ":")
	agent := launch(t, "agent", "--ip=127.0.0.1", "--port="+port, "--master="+list, "--work_dir="+work, "--join="+token("agent"),
		"--isolation=none", "--containerd=private", "--resources=cpus:4;mem:1024", "--registration_backoff_factor=50ms")
	t.Cleanup(func() { endContainerd(t, agent, work) })
	fromLeader(t, addrs, "/state")
	root := user{t: t, home: t.TempDir(), at: list}
	mezzo := func(stdin string, args ...string) string {
		t.Helper()
		out, err := root.run(stdin, args...)
		if err != nil {
			t.Fatalf("mezzo %s: %v, %s", strings.Join(args, " "), err, out)
		}
		return out
	}
	mezzo(inFile, "secret", "put", "db")
	mezzo(inVariable, "secret", "put", "api-token")
	if out := mezzo("", "secret", "ls"); !strings.Contains(out, "api-token") || !strings.Contains(out, "db") {
		t.Errorf("mezzo secret ls: %s", out)
	}
	testenv.Until(t, "the agent is there", func() bool {
		out, err := root.run("", "agents")
		return err == nil && strings.Contains(out, "ACTIVE")
	})
	const show = `cat $MESOS_SANDBOX/secrets/db | sha256sum; cat /etc/db | sha256sum; printf %s "$TOKEN" | sha256sum; stat -c %a-%u /etc/db`
	image, err := imagetest.Build(imagetest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	registry := imagetest.NewRegistry(t)
	private := registry.Push(t, "web/site:1", image)
	registry.Misbehave(imagetest.Fault{User: "web", Password: inFile}) // so the search below covers it
	mezzo(fmt.Sprintf(`{"auths": {%q: {"username": "web", "password": %q}}}`, registry.Host, inFile), "secret", "put", "registry")
	options := []string{"--image=" + private, "--pull-secret=registry",
		"--user=1234", "--secret=db", "--secret=db:/etc/db", "--secret=api-token=TOKEN"}
	want := fmt.Sprintf("%s  -\n%[1]s  -\n%s  -\n400-1234\n", hash(inFile), hash(inVariable))
	launchSite := append([]string{"run", "--detach", "--name=site"}, options...)
	mezzo("", append(launchSite, "--", "sh", "-c", "while sleep 0.1; do "+show+"; done")...)
	alive := func(when string) {
		t.Helper()
		before := -1
		testenv.Until(t, "the task has its secrets "+when, func() bool {
			out, err := root.run("", "logs", "site")
			n := strings.Count(out, want)
			if before < 0 && err == nil {
				before = n
			}
			return err == nil && n > before
		})
	}
	alive("at first")

	agent.kill()
	agent.start()
	leader, _ := fromLeader(t, addrs, "/state")
	m.all[leader].kill()
	m.all[leader].start()
	fromLeader(t, addrs, "/state")
	testenv.Until(t, "a new task has the secrets", func() bool {
		out, err := root.run("", append(append([]string{"run", "-q", "--name=again"}, options...), "--", "sh", "-c", show)...)
		return err == nil && out == want
	})
	alive("after the agent and the leader died")
	if out := mezzo("", "exec", "site", "sh", "-c", "cat /etc/db | sha256sum"); !strings.Contains(out, hash(inFile)) {
		t.Errorf("a process beside the task reads %s", out)
	}

	shown := map[string]string{"describe": mezzo("", "describe", "site"), "ps": mezzo("", "ps", "-o=json")}
	for _, path := range []string{"/state", "/tasks", "/frameworks"} {
		_, shown[path] = fromLeader(t, addrs, path)
	}
	if !strings.Contains(shown["/state"], `"site`) {
		t.Errorf("/state has no task: %s", shown["/state"])
	}
	for _, p := range append(m.all, agent) {
		text, err := os.ReadFile(p.log)
		if err != nil {
			t.Error(err)
		}
		shown["log of "+p.args[0]] = string(text)
	}
	for what, text := range shown {
		if found := valueIn([]byte(text), inFile, inVariable); found != "" {
			t.Errorf("%s shows %s", what, found)
		}
	}
	searched := 0
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // sandboxes come and go
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		searched++
		values := []string{inFile, inVariable}
		if strings.HasPrefix(path, work+"/containerd/") { // which has the variables of its containers
			values = values[:1]
		}
		if found := valueIn(text, values...); found != "" {
			t.Errorf("%s has %s", path, found)
		}
		return nil
	})
	if err != nil || searched < 20 {
		t.Errorf("searched %d files: %v", searched, err)
	}
	mezzo("", "secret", "rm", "db")
	root.says(true, `there is no secret "db"`, append(append([]string{"run"}, options...), "--", "true")...)
	mezzo("", "kill", "site")
}

// valueIn returns the first value that a text contains, in one of the forms in which it could be written.
func valueIn(text []byte, values ...string) string {
	for _, v := range values {
		for _, form := range []string{v, base64.StdEncoding.EncodeToString([]byte(v)), fmt.Sprintf("%x", v)} {
			if bytes.Contains(text, []byte(form)) {
				return form
			}
		}
	}
	return ""
}

// fromLeader waits until a master leads, and returns it with a document of it.
func fromLeader(t *testing.T, addrs []string, path string) (leader int, text string) {
	t.Helper()
	testenv.Until(t, "a master leads", func() bool {
		for i, addr := range addrs {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.SetBasicAuth("ann", "a")
			resp, err := http.DefaultTransport.RoundTrip(req) // it follows no redirects
			if err != nil {
				continue
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err == nil && resp.StatusCode == http.StatusOK {
				leader, text = i, string(body)
				return true
			}
		}
		return false
	})
	return leader, text
}
