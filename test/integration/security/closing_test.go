package security

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestCloseOpenCluster checks that a running open (--insecure) cluster can be converted to a closed one,
// which requires certificates and logins. It follows docs/operation/securing.md with three masters and an
// agent. After each step the cluster must be usable, and its task must not have been restarted.
func TestCloseOpenCluster(t *testing.T) {
	t.Setenv("MEZZO_INSECURE", "") // keep process.start from making the processes insecure by default
	dir, archive := daemons.Workspace(t)
	credentials := filepath.Join(dir, "credentials.json")
	if err := os.WriteFile(credentials,
		[]byte(`{"credentials": [{"principal": "ann", "secret": "a", "access": "admin"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}

	// Start an open cluster.
	addrs := daemons.FreeAddrs(4)
	AgentAddr := addrs[3]
	addrs = addrs[:3]
	masterList := strings.Join(addrs, ",")
	m := &daemons.Masters{T: t, Addrs: addrs}
	firstDir := filepath.Join(dir, "m0")
	masterArgs := func(i int, more ...string) []string {
		return append(append(m.Args(addrs[i], filepath.Join(dir, "m"+strconv.Itoa(i))), "--masters="+masterList), more...)
	}
	for i := range addrs {
		m.Procs = append(m.Procs, native.Launch(t, masterArgs(i, "--insecure")...))
	}
	agentDir, port := filepath.Join(dir, "a"), daemons.PortFlag(AgentAddr)
	agent := daemons.LaunchAgent(t, masterList, agentDir, port, "--insecure")

	// Two Unix users run mezzo commands without logging in. The user "root" needs no login on a
	// master's machine, and so keeps its access throughout. The user "nobody" has access only while
	// the masters are open. The first argument of run is stdin; that of expectSuccess and
	// expectFailure is text that the output must contain.
	root := native.NewUser(t, masterList)
	nobody := native.User{Home: "/nonexistent", Master: masterList, Unprivileged: true}
	// token returns the --join flag for a "master" or an "agent".
	token := func(kind string) string { return "--join=" + native.JoinToken(t, kind, firstDir) }
	checkUsable := func(after string) {
		t.Helper()
		testenv.Until(t, "the cluster works after this step: "+after, func() bool {
			agents, err := root.Output(t, "agents")
			if err != nil || !strings.Contains(agents, "ACTIVE") {
				return false
			}
			tasks, err := root.Output(t, "ps")
			return err == nil && strings.Contains(tasks, "RUNNING")
		})
		// The task prints "started" once, when it starts.
		if out, err := root.Output(t, "logs", "steady"); err != nil || out != "started\n" {
			t.Fatalf("after this step: %s: the task's output is %q, %v", after, out, err)
		}
	}
	testenv.Until(t, "the agent is registered", func() bool {
		out, err := root.Output(t, "agents")
		return err == nil && strings.Contains(out, "ACTIVE")
	})
	root.Succeeds(t, "", "run", "-d", "--wait=1h", "--name=steady", "--image=file://"+archive, "--", "sh", "-c", "echo started; sleep 10000")
	checkUsable("the task is launched")
	nobody.Succeeds(t, "steady", "ps")

	// Step 1: the masters accept logins and certificates, but do not require them yet.
	logins := "--credentials=" + credentials
	m.Procs[0].Restart(masterArgs(0, "--insecure", "--tls", logins)...)
	checkUsable("the first master has an authority")
	for i := 1; i < len(addrs); i++ {
		m.Procs[i].Restart(masterArgs(i, "--insecure", token("master"), logins)...)
		checkUsable("another master has a certificate")
	}
	nobody.Succeeds(t, "steady", "ps")

	// Step 2: close the agent, by restarting it with a join token instead of --insecure.
	agent.Restart(daemons.AgentArgs(masterList, agentDir, port, token("agent"))...)
	checkUsable("the agent is closed")

	// Last step: close the masters, by dropping --insecure. From now on, callers must log in.
	ann := native.NewUser(t, masterList)
	for i := range addrs {
		m.Procs[i].Restart(masterArgs(i, logins)...)
		checkUsable("a master is closed")
	}
	nobody.Fails(t, "log in", "ps")
	testenv.Until(t, "ann logs in", func() bool {
		out, err := ann.Typing("a\n").Output(t, "login", "--ca_cert="+filepath.Join(firstDir, "identity", "authority.crt"), "ann")
		return err == nil && strings.Contains(out, "logged in as ann")
	})
	ann.Succeeds(t, "inside", "exec", "steady", "echo", "inside")
	ann.Succeeds(t, "", "kill", "anonymous/steady")
}
