package security

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// fileSecret and envSecret are the values that tasks receive in a file and in an environment
// variable.
const fileSecret, envSecret = "correct-horse-battery", "staple-in-a-variable"

func hash(value string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(value))) }

// TestSecrets checks that tasks receive their secrets, even after the leader and the agent were
// killed, and that the values do not leak. The cluster runs with --tls, and its tasks print only
// hashes of the secrets. The test then searches for the values in command output, HTTP endpoints,
// logs and the work directories of the masters and the agent.
func TestSecrets(t *testing.T) {
	testenv.Story(t)
	t.Parallel()
	// Start two masters and an agent, all with work directories below dir.
	dir, _ := daemons.Workspace(t)
	addrs := daemons.FreeAddrs(2)
	masterList := strings.Join(addrs, ",")
	m := &daemons.Masters{T: t, Addrs: addrs}
	firstDir := filepath.Join(dir, "m0")
	credentials := filepath.Join(t.TempDir(), "credentials.json")
	const logins = `{"credentials": [{"principal": "ann", "secret": "a", "access": "admin"}]}`
	if err := os.WriteFile(credentials, []byte(logins), 0o600); err != nil {
		t.Fatal(err)
	}
	common := []string{"--masters=" + masterList, "--credentials=" + credentials}
	m.Procs = append(m.Procs, native.Launch(t, append(append(m.Args(addrs[0], firstDir), common...), "--tls")...))
	m.Procs = append(m.Procs, native.Launch(t, append(append(m.Args(addrs[1], filepath.Join(dir, "m1")), common...),
		"--join="+native.JoinToken(t, "master", firstDir))...))
	agentDir := filepath.Join(dir, "a")
	agent := daemons.LaunchAgent(t, masterList, agentDir, "--port="+testenv.FreePort(), "--join="+native.JoinToken(t, "agent", firstDir))
	getFromLeader(t, addrs, "/state") // wait for a leader

	// Store the secrets as root, who needs no login on a master's machine.
	root := native.NewUser(t, masterList)
	mezzo := func(stdin string, args ...string) string {
		t.Helper()
		out, err := root.Typing(stdin).Output(t, args...)
		if err != nil {
			t.Fatalf("mezzo %s: %v, %s", strings.Join(args, " "), err, out)
		}
		return out
	}
	mezzo(fileSecret, "secret", "put", "db")
	mezzo(envSecret, "secret", "put", "api-token")
	if out := mezzo("", "secret", "ls"); !strings.Contains(out, "api-token") || !strings.Contains(out, "db") {
		t.Errorf("mezzo secret ls: %s", out)
	}
	testenv.Until(t, "the agent is active", func() bool {
		out, err := root.Output(t, "agents")
		return err == nil && strings.Contains(out, "ACTIVE")
	})

	// Launch a task that uses the secrets, with an image from a private registry.
	const script = `cat $MESOS_SANDBOX/secrets/db | sha256sum; cat /etc/db | sha256sum; printf %s "$TOKEN" | sha256sum; stat -c %a-%u /etc/db`
	image, err := imagetest.Build(imagetest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	registry := imagetest.NewRegistry(t)
	privateImage := registry.Push(t, "web/site:1", image)
	// The registry requires fileSecret as its password, so the search for leaks covers pull secrets
	// too.
	registry.Misbehave(imagetest.Fault{User: "web", Password: fileSecret})
	mezzo(fmt.Sprintf(`{"auths": {%q: {"username": "web", "password": %q}}}`, registry.Host, fileSecret),
		"secret", "put", "registry")
	// The task gets "db" in its sandbox and at /etc/db, and "api-token" in $TOKEN.
	options := []string{"--image=" + privateImage, "--pull-secret=registry",
		"--user=1234", "--secret=db", "--secret=db:/etc/db", "--secret=api-token=TOKEN"}
	// The script prints three lines from sha256sum, and then the mode and owner of /etc/db.
	want := fmt.Sprintf("%s  -\n%s  -\n%s  -\n400-1234\n", hash(fileSecret), hash(fileSecret), hash(envSecret))
	launchSite := append([]string{"run", "-d", "--wait=1h", "--name=site"}, options...)
	mezzo("", append(launchSite, "--", "sh", "-c", "while sleep 0.1; do "+script+"; done")...)
	// awaitHashes waits until the task prints the expected hashes once more.
	awaitHashes := func(when string) {
		t.Helper()
		before := -1 // number of matches at the first successful read
		testenv.Until(t, "the task has its secrets "+when, func() bool {
			out, err := root.Output(t, "logs", "site")
			n := strings.Count(out, want)
			if before < 0 && err == nil {
				before = n
			}
			return err == nil && n > before
		})
	}
	awaitHashes("at first")

	// After the agent and the leader restart, both a new task and the old one have the secrets.
	agent.Kill()
	agent.Start()
	leader, _ := getFromLeader(t, addrs, "/state")
	m.Procs[leader].Kill()
	m.Procs[leader].Start()
	getFromLeader(t, addrs, "/state")
	testenv.Until(t, "a new task has the secrets", func() bool {
		out, err := root.Output(t, append(append([]string{"run", "-q", "--name=again"}, options...), "--", "sh", "-c", script)...)
		return err == nil && out == want
	})
	awaitHashes("after the agent and the leader died")
	if out := mezzo("", "exec", "site", "sh", "-c", "cat /etc/db | sha256sum"); !strings.Contains(out, hash(fileSecret)) {
		t.Errorf("mezzo exec printed %s, want the hash of the secret", out)
	}

	// The team's login for the registry needs no flag, and an image that the team has pulled needs no login.
	registry.Misbehave(imagetest.Fault{})
	otherImage := registry.Push(t, "web/other:1", image)
	registry.Misbehave(imagetest.Fault{User: "web", Password: fileSecret})
	if out, err := root.Output(t, "run", otherImage, "true"); !strings.Contains(fmt.Sprint(out, err), "mezzo image registry login "+registry.Host) {
		t.Errorf("without a login: %v, %s", err, out)
	}
	mezzo(fileSecret+"\n", "image", "registry", "login", registry.Host, "--username=web", "--password-stdin")
	mezzo("", "run", otherImage, "true")
	if out := mezzo("", "image", "registry", "ls"); !strings.Contains(out, registry.Host) {
		t.Errorf("mezzo image registry ls: %s", out)
	}
	mezzo("", "image", "registry", "rm", registry.Host)
	mezzo("", "run", otherImage, "true")

	// Search command output, HTTP endpoints and logs for leaks.
	outputs := map[string]string{"describe": mezzo("", "describe", "site"), "ps": mezzo("", "ps", "-o=json")}
	for _, path := range []string{"/state", "/tasks", "/frameworks"} {
		_, outputs[path] = getFromLeader(t, addrs, path)
	}
	if !strings.Contains(outputs["/state"], `"site`) {
		t.Errorf("/state has no task: %s", outputs["/state"])
	}
	for i, p := range append(m.Procs, agent) {
		outputs[fmt.Sprintf("log of process %d (%s)", i, p.Args[0])] = p.Log()
	}
	for what, text := range outputs {
		if found := findSecret([]byte(text), fileSecret, envSecret); found != "" {
			t.Errorf("%s shows %s", what, found)
		}
	}

	// Search the work directories. The file count guards against a walk that finds nothing to read.
	searched := 0
	testenv.Files(t, dir, func(path string, text []byte) {
		searched++
		values := []string{fileSecret, envSecret}
		if strings.HasPrefix(path, agentDir+"/containerd/") { // containerd stores the environment of its containers
			values = []string{fileSecret}
		}
		if found := findSecret(text, values...); found != "" {
			t.Errorf("%s contains %s", path, found)
		}
	})
	if searched < 20 {
		t.Errorf("searched %d files, want at least 20", searched)
	}

	// A new task cannot use a secret that was removed.
	mezzo("", "secret", "rm", "--force", "db") // The job "site" has it.
	root.Fails(t, `there is no secret "db"`, append(append([]string{"run"}, options...), "--", "true")...)
	mezzo("", "kill", "site")
}

// findSecret searches text for each value in plain, base64 and hex encoding. It returns the first
// match, or "" if there is none.
func findSecret(text []byte, values ...string) string {
	for _, v := range values {
		for _, form := range []string{v, base64.StdEncoding.EncodeToString([]byte(v)), fmt.Sprintf("%x", v)} {
			if bytes.Contains(text, []byte(form)) {
				return form
			}
		}
	}
	return ""
}

// getFromLeader requests path from the masters, as the admin ann, until the leader responds. It
// returns the leader's index and the response body.
func getFromLeader(t *testing.T, addrs []string, path string) (leader int, text string) {
	t.Helper()
	testenv.Until(t, "a master leads", func() bool {
		for i, addr := range addrs {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.SetBasicAuth("ann", "a")
			resp, err := http.DefaultTransport.RoundTrip(req) // RoundTrip does not follow redirects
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
