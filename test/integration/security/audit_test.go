package security

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mezzo/audit"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestAuditTrail checks on a secured cluster with three masters that `mezzo audit` has each acknowledged action after the agent and
// the leader were killed, and nothing that is secret or routine.
func TestAuditTrail(t *testing.T) {
	dir, archive := daemons.Workspace(t)
	credentials := filepath.Join(dir, "credentials.json")
	if err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "adm", "secret": "SECRET-a", "access": "admin"},
		{"principal": "bob", "secret": "SECRET-b", "access": "member"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	addrs := daemons.FreeAddrs(3)
	all, firstDir := strings.Join(addrs, ","), filepath.Join(dir, "m0")
	var masters []*native.Process
	for i, addr := range addrs {
		args := (&daemons.Masters{T: t, Addrs: addrs}).Args(addr, filepath.Join(dir, fmt.Sprint("m", i)))
		args = append(args, "--no-insecure", "--credentials="+credentials, "--masters="+all)
		if i > 0 {
			args = append(args, "--join="+native.JoinToken(t, "master", firstDir))
		}
		masters = append(masters, native.Launch(t, args...))
	}
	agent := daemons.LaunchAgent(t, all, filepath.Join(dir, "a"), "--resources=cpus:4;mem:1024", "--no-insecure",
		"--join="+native.JoinToken(t, "agent", firstDir))
	adm, bob, ca := native.NewUser(t, all), native.NewUser(t, all), "--ca_cert="+filepath.Join(firstDir, "identity", "authority.crt")
	testenv.Until(t, "adm is logged in", func() bool {
		_, err := adm.Typing("SECRET-a\n").Output(t, "login", ca, "adm")
		return err == nil
	})
	adm.Must(t, "run", "-d", "--wait=1h", "--name=db", "--image=file://"+archive, "-e", "A=SECRET-c", "--", "sleep", "1000")
	bob.Typing("SECRET-b\n").Must(t, "login", ca, "bob")
	native.NewUser(t, all).Typing("bob\n").Fails(t, "wrong user name", "login", ca, "SECRET-b")
	bob.Fails(t, "may not", "roles", "quota", "set", "default", "--limit=cpus:70")
	bob.Fails(t, "may not access_mesos_logs", "audit")
	adm.Must(t, "roles", "quota", "set", "default", "--limit=cpus:7")
	adm.Typing("SECRET-d").Must(t, "secret", "put", "password")

	// A browser on another address logs in at each master, and changes something there. Followers pass the change on.
	browser := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true,
		DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 7)}}).DialContext,
	}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	post := func(addr, path, body string, header ...string) int {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+addr+path, strings.NewReader(body))
		r.SetBasicAuth("adm", "SECRET-a")
		r.Header.Set("Content-Type", "application/json")
		for pair := range slices.Chunk(header, 2) {
			r.Header.Set(pair[0], pair[1])
		}
		resp, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	want, leader := []string{}, -1
	for i, addr := range addrs {
		testenv.Until(t, "the master serves a browser", func() bool {
			return post(addr, "/session", `{"principal": "bob", "secret": "SECRET-b"}`) == http.StatusOK &&
				post(addr, "/teams", fmt.Sprintf(`{"do": "add", "name": "t%d"}`, i), "Sec-Fetch-Site", "same-origin") == http.StatusOK
		})
		want = append(want, fmt.Sprintf("adm 127.0.0.7 t%d add team t%[1]d ok", i))
		if post(addr, audit.ReportPath, `{"records": [{"entry": {"verb": "forged"}}]}`) == http.StatusForbidden {
			leader = i // the others redirect
		}
	}
	if leader < 0 {
		t.Fatal("no master has refused an entry from a client")
	}

	adm.Succeeds(t, "SECRET-e", "exec", "db", "echo", "SECRET-e")
	adm.Must(t, "cp", "db:/bin/sleep", filepath.Join(dir, "copy"))
	adm.Must(t, "kill", "db")
	adm.Must(t, "user", "add", "eve", "--team=t1")
	agent.Kill()
	adm.Must(t, "team", "add", "last")
	masters[leader].Kill()

	var text string
	testenv.Until(t, "the new leader lists the trail", func() bool {
		var err error
		text, _, err = adm.Run(t, "audit", "--limit=0", "-o", "json")
		return err == nil
	})
	var page audit.Page
	if err := json.Unmarshal([]byte(text), &page); err != nil {
		t.Fatal(err)
	}
	var lines strings.Builder
	for _, e := range page.Entries {
		fmt.Fprintln(&lines, e.Account, e.From, e.Team, e.Verb, e.Kind, e.Object, e.Outcome, e.DetailsText())
		if strings.HasPrefix(e.Kind, "framework") {
			t.Errorf("the trail has the scheduler's call %s", e.Verb)
		}
	}
	for _, line := range append(want,
		"adm 127.0.0.1  login account adm ok method=password", "bob 127.0.0.7  login account bob ok client=web",
		"(unknown) 127.0.0.1  login account  failed", "join machine", "adm 127.0.0.1 default run job db-",
		"bob 127.0.0.1 default set quota default denied limit=cpus:70", "adm 127.0.0.1 default set quota default ok limit=cpus:7",
		"adm 127.0.0.1 default put secret password ok", "default exec task db-", "allowed program=echo task_name=db",
		"allowed direction=out path=/bin/sleep", "adm 127.0.0.1 last add team last ok",
		"t1 join team t1 ok members=eve",
	) {
		if !strings.Contains(lines.String(), line) {
			t.Errorf("the trail lacks %q", line)
		}
	}
	for _, unwanted := range []string{"SECRET", "team:", "forged"} {
		if strings.Contains(text, unwanted) {
			t.Errorf("the trail contains %q", unwanted)
		}
	}
	if t.Failed() {
		t.Log(lines.String())
	}
	if out := adm.Must(t, "audit", "db", "--team=default", "--user=adm", "--verb=exec", "--since=1h"); strings.Count(out, "\n") != 1 {
		t.Errorf("want a heading and one entry:\n%s", out)
	}
	if out := adm.Must(t, "audit", "db", "--verb=kill", "--kind=task"); !strings.Contains(out, "task_name=db") {
		t.Errorf("the task's name does not find its kill:\n%s", out)
	}
}
