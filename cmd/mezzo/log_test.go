package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/client/login"
	"mezzo/internal/testenv"
)

// runMezzo runs a command and returns its exit code and output.
func runMezzo(t *testing.T, line ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut testenv.Output
	code = run(process{args: append([]string{"mezzo"}, line...), stdout: &out, stderr: &errOut})
	return code, out.String(), errOut.String()
}

// expectOutput runs a command that must succeed. Its output must contain each of the given texts.
func expectOutput(t *testing.T, line string, texts ...string) {
	t.Helper()
	code, stdout, stderr := runMezzo(t, strings.Fields(line)...)
	for _, text := range texts {
		if code != 0 || !strings.Contains(stdout, text) {
			t.Errorf("mezzo %s: exit code %d, %q, %q; want %q in it", line, code, stdout, stderr, text)
		}
	}
}

// expectError runs a command that must fail. Its error must contain text.
func expectError(t *testing.T, line, text string) {
	t.Helper()
	code, stdout, stderr := runMezzo(t, strings.Fields(line)...)
	if code == 0 || !strings.Contains(stderr, text) {
		t.Errorf("mezzo %s: exit code %d, %q, %q; want %q on stderr", line, code, stdout, stderr, text)
	}
}

// expectUsesContext runs commands with a current context whose master is at addr. Each must print "web".
func expectUsesContext(t *testing.T, addr string, lines ...string) {
	t.Helper()
	config := t.TempDir()
	path := login.DefaultPath(func(string) string { return config })
	contexts := `{"current": "prod", "logins": [{"name": "prod", "masters": ["` + addr + `"]}]}`
	if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(contexts), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, line := range lines {
		var out testenv.Output
		code := run(process{args: strings.Fields("mezzo " + line), environ: []string{"XDG_CONFIG_HOME=" + config}, stdout: &out, stderr: &out})
		if code != 0 || !strings.Contains(out.String(), "web") {
			t.Errorf("mezzo %s in a context: exit code %d, %q", line, code, out.String())
		}
	}
}

// TestLog checks `mezzo admin replog` and `mezzo admin state` against a running master, and then `mezzo admin replog`
// against the directory of the stopped master.
func TestLog(t *testing.T) {
	addr, port := freeAddr()
	dir := t.TempDir()
	r := startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port="+port, "--work_dir="+dir)
	r.get(t, addr, "/state", &struct{}{}) // waits until the master serves
	online := " --master=" + addr
	// Setting weights appends one entry to the replicated log. It writes a variable for each role,
	// named registry/role/ plus the URL-escaped role.
	expectOutput(t, "roles weights set web=2.5 a/b=3"+online, "web")
	expectOutput(t, "admin replog status"+online, addr+"  leads", "any 1 of "+addr+" form a quorum")
	expectOutput(t, "admin replog status -o json"+online, `"role": "leads"`)
	expectOutput(t, "admin replog read"+online, "put registry/role/web")
	expectOutput(t, "admin replog read -o json"+online, `"kind":"data"`)
	expectOutput(t, "admin state ls registry/role/"+online, "registry/role/a%2Fb", "registry/role/web")
	expectOutput(t, "admin state ls -o json nothing/"+online, "[]")
	expectOutput(t, "admin state get registry/role/web"+online, `"weight"`)
	expectError(t, "admin state get registry/role/none"+online, `there is no variable "registry/role/none"`)
	expectUsesContext(t, addr, "admin state ls", "admin state get registry/role/web", "admin replog read")
	// Nothing listens on 127.0.0.1:1.
	expectError(t, "admin replog add 127.0.0.1:1"+online, "which never contacted the leader")
	expectError(t, "admin replog rm "+addr+online, "the only member")
	expectError(t, "admin replog rm h9"+online, "which is not a member")
	expectError(t, "admin replog status --output=xml"+online, "want table or json")
	expectError(t, "admin replog read --dir=/x"+online, "can't be combined with --master")
	expectError(t, "admin replog read --master=127.0.0.1:1", "127.0.0.1:1")
	expectOutput(t, "admin replog status --master=127.0.0.1:1", "unreachable")
	if code := r.stop(t); code != 0 {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}

	// The log on disk contains the entry of the term, the one with the weights, and those that the leader has had time to write
	// by itself. "end" is the position after them.
	offline := " --dir=" + dir
	_, verdict, _ := runMezzo(t, "admin", "replog", "verify", "--dir="+dir)
	var count, last int
	if _, err := fmt.Sscanf(verdict, "sound: %d positions from 1 to %d in 1 segments", &count, &last); err != nil || count < 2 || last != count {
		t.Errorf("mezzo admin replog verify prints %q", verdict)
	}
	expectOutput(t, "admin replog status"+offline, "not running")
	expectOutput(t, "admin replog status -o json"+offline, fmt.Sprintf(`"end": %d`, last+1))
	expectOutput(t, "admin replog dump"+offline, "position 1, ballot", "state: promised")
	expectOutput(t, "admin replog read"+offline, "put registry/role/web")
	// The master stopped before it recorded that the entry is chosen (final), so `state get` ignores it.
	expectError(t, "admin state get registry/role/web"+offline, "on are left out")
	expectError(t, "admin replog verify --dir="+t.TempDir(), "has no log")
	expectError(t, "admin replog verify", `required flag(s) "dir"`)

	// The weights survive a restart.
	r = startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port="+port, "--work_dir="+dir)
	r.get(t, addr, "/state", &struct{}{})
	expectOutput(t, "roles weights ls"+online, "web  ", "2.5", "a/b")
	if code := r.stop(t); code != 0 {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}
}

// TestLogInitialize checks that a master with --no-log_auto_initialize creates a log only after
// `mezzo admin replog initialize`, and that the command rejects an existing log.
func TestLogInitialize(t *testing.T) {
	addr, port := freeAddr()
	dir := t.TempDir()
	args := []string{
		"mezzo", "master", "--ip=127.0.0.1", "--insecure", "--port=" + port, "--work_dir=" + dir,
		"--masters=" + addr, "--no-log_auto_initialize",
	}
	r := startDaemon(t, nil, args...)
	r.waitForLog(t, "mezzo admin replog initialize") // the master waits, and suggests this command
	if code := r.stop(t); code != 0 {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}
	expectOutput(t, "admin replog initialize --dir="+dir, filepath.Join(dir, "log")+" is initialized")
	r = startDaemon(t, nil, args...)
	r.get(t, addr, "/state", &struct{}{})
	if code := r.stop(t); code != 0 {
		t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
	}
	expectError(t, "admin replog initialize --dir="+dir, "already contains a log")
}

// waitForLog waits until the daemon's stderr contains the given words.
func (r *testDaemon) waitForLog(t *testing.T, words string) {
	t.Helper()
	deadline := time.After(time.Minute)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !strings.Contains(r.stderr.String(), words) {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting for the daemon to log %q:\n%s", words, r.stderr.String())
		}
	}
}
