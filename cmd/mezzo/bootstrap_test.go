package main

// These tests start real masters in empty work directories, as a first-time user would. The masters
// run in goroutines of the test; see startDaemon in main_test.go.

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// anonymousStatus returns the HTTP status of GET /state without a login, or 0 if the request fails.
func anonymousStatus(t *testing.T, addr string) int {
	t.Helper()
	resp, err := http.Get("http://" + addr + "/state")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// TestBootstrap checks that a master without security flags requires logins and prints how to join
// its cluster. Other masters and agents without a join token must exit with a helpful error, and
// must not create an authority of their own.
func TestBootstrap(t *testing.T) {
	addr, port := freeAddr()
	secondAddr, secondPort := freeAddr()
	dir := t.TempDir()
	first := startDaemon(t, nil, "mezzo", "master", "--ip=127.0.0.1", "--port="+port, "--work_dir="+dir)
	testenv.Until(t, "the master asks for a login", func() bool { return anonymousStatus(t, addr) == http.StatusUnauthorized })
	greeting := first.stdout.String()
	for _, want := range []string{
		"mezzo agent --master=" + addr + " --join=mezzo-agent-", "mezzo master --masters=" + addr + ",HOST2:5050,HOST3:5050 --join=mezzo-master-",
		"sudo mezzo ps", "sudo mezzo user add ann", "sudo mezzo acl allow", "mezzo login --master=" + addr, "--insecure",
	} {
		if !strings.Contains(greeting, want) {
			t.Errorf("the greeting lacks %q:\n%s", want, greeting)
		}
	}
	// While the first master runs, start other daemons at secondAddr, without a join token.
	for _, row := range []struct{ args, want string }{
		// Only the first master in --masters may create the certificate authority. This one is first,
		// but the running master has already created it.
		{"master --masters=" + secondAddr + "," + addr, "run `sudo mezzo token master` on " + addr},
		// Not first in the list. Nothing listens on port 1.
		{"master --masters=127.0.0.1:1," + secondAddr, "only the first master in the list, 127.0.0.1:1, creates the cluster's certificate authority"},
		// Several masters, but no list that determines the first.
		{"master --zk=zk://127.0.0.1:1/mezzo --quorum=2", "add --masters"},
		{"agent --master=" + addr, "`sudo mezzo token agent`"},
	} {
		work := t.TempDir()
		r := startDaemon(t, nil, append(strings.Fields("mezzo "+row.args), "--ip=127.0.0.1", "--port="+secondPort, "--work_dir="+work)...)
		if code := r.wait(t); code != 1 || !strings.Contains(r.stderr.String(), row.want) {
			t.Errorf("mezzo %s: exit code %d, want %q; stderr:\n%s", row.args, code, row.want, r.stderr.String())
		}
		if _, err := os.Stat(filepath.Join(work, "identity")); err == nil {
			t.Errorf("mezzo %s created an identity directory", row.args)
		}
	}
	if code := first.stop(t); code != 0 {
		t.Errorf("exit code %d; stderr:\n%s", code, first.stderr.String())
	}
	// The master still requires logins after a restart, even as mesos-master, which is open by
	// default. It does not print the tokens again.
	first = startDaemon(t, nil, "mesos-master", "--ip=127.0.0.1", "--port="+port, "--work_dir="+dir)
	testenv.Until(t, "the master asks for a login again", func() bool { return anonymousStatus(t, addr) == http.StatusUnauthorized })
	first.stop(t)
	if first.stdout.String() != "" {
		t.Errorf("the second start prints %s", first.stdout.String())
	}
}

// TestNoTokensInJournal checks that a master does not print join tokens to the systemd journal.
func TestNoTokensInJournal(t *testing.T) {
	addr, port := freeAddr()
	// systemd sets JOURNAL_STREAM when output goes to the journal. Any non-empty value will do.
	r := startDaemon(t, []string{"JOURNAL_STREAM=8:1"}, "mezzo", "master", "--ip=127.0.0.1", "--port="+port, "--work_dir="+t.TempDir())
	testenv.Until(t, "the master asks for a login", func() bool { return anonymousStatus(t, addr) == http.StatusUnauthorized })
	r.stop(t)
	if text := r.stdout.String() + r.stderr.String(); strings.Contains(text, "--join=mezzo") ||
		!strings.Contains(text, "sudo mezzo token agent") {
		t.Errorf("want a hint at `mezzo token agent` and no join token, got:\n%s", text)
	}
}

// TestOpenMaster checks that a master invoked as mesos-master requires no login, and warns about
// that in its log and on its web page.
func TestOpenMaster(t *testing.T) {
	addr, port := freeAddr()
	r := startDaemon(t, nil, "mesos-master", "--ip=127.0.0.1", "--port="+port, "--work_dir="+t.TempDir())
	r.get(t, addr, "/state", &struct{}{}) // waits until the master serves
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+addr+"/session", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var page strings.Builder
	if err := resp.Write(&page); err != nil {
		t.Fatal(err)
	}
	for place, text := range map[string]string{"log": r.stderr.String(), "page": page.String()} {
		if !strings.Contains(text, "Anyone who can reach this port") || !strings.Contains(text, "--no-insecure") {
			t.Errorf("the %s does not warn:\n%s", place, text)
		}
	}
	r.stop(t)
}
