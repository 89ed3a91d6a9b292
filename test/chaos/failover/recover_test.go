package failover

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// documentedCommands finds the example mezzo commands that contain the given words on a page in
// docs/, and returns their arguments. It replaces the work directory used in the examples with dir.
func documentedCommands(t *testing.T, page, words, dir string) (commands [][]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	// Examples are indented lines that begin with "mezzo".
	for _, m := range regexp.MustCompile(`(?m)^ +mezzo (.*)$`).FindAllStringSubmatch(string(text), -1) {
		if strings.Contains(m[1], words) {
			commands = append(commands, strings.Fields(strings.ReplaceAll(m[1], "/var/lib/mezzo/master", dir)))
		}
	}
	if len(commands) == 0 {
		t.Fatalf("docs/%s has no command with %q", page, words)
	}
	return commands
}

// TestRecoverLog checks that after one of two masters is lost, the commands in docs/operation/replog.md let
// the survivor lead alone without losing data, represented here by a role's weight. When the lost
// master returns, it must not disturb the survivor, and it can rejoin once its log is removed.
func TestRecoverLog(t *testing.T) {
	t.Parallel()
	addrs := daemons.FreeAddrs(2)
	dirs := []string{t.TempDir(), t.TempDir()}
	var procs []*native.Process
	m := &daemons.Masters{T: t, Addrs: addrs}
	for i, addr := range addrs {
		procs = append(procs, native.Launch(t, append(m.Args(addr, dirs[i]), "--masters="+strings.Join(addrs, ","))...))
	}
	m.AwaitLeader()
	both := "--master=" + strings.Join(addrs, ",")
	if out, err := daemons.RunMezzo(t, "roles", "weights", "set", "web=2.5", both); err != nil {
		t.Fatal(err, out)
	}

	// Master 1 is lost. Master 0 alone is no quorum, so it can neither lead nor remove master 1.
	procs[1].Kill()
	testenv.Until(t, "the survivor steps down", func() bool { return daemons.Get(addrs[0], "/state", nil) == http.StatusServiceUnavailable })
	if out, err := daemons.RunMezzo(t, "admin", "replog", "rm", addrs[1], "--master="+addrs[0]); err == nil || !strings.Contains(out, "replog recover") {
		t.Errorf("mezzo admin replog rm without a leader: %v, %s", err, out)
	}

	// Recovery must fail while master 0 is running, and succeed once it is stopped.
	for _, c := range documentedCommands(t, "operation/replog.md", "replog recover", dirs[0]) {
		if out, err := daemons.RunMezzo(t, c...); err == nil {
			t.Errorf("recovered a log that is in use: %s", out)
		}
	}
	procs[0].Kill()
	for _, words := range []string{"replog status --dir", "replog recover"} {
		for _, c := range documentedCommands(t, "operation/replog.md", words, dirs[0]) {
			out, err := daemons.RunMezzo(t, c...)
			if err != nil || !strings.Contains(out, addrs[0]) {
				t.Errorf("mezzo %s: %v, %s", strings.Join(c, " "), err, out)
			}
		}
	}
	procs[0].Start()
	testenv.Until(t, "the survivor is the leader", func() bool { return daemons.Get(addrs[0], "/state", nil) == http.StatusOK })
	if out, err := daemons.RunMezzo(t, "roles", "weights", "ls", "--master="+addrs[0]); err != nil || !strings.Contains(out, "2.5") {
		t.Errorf("weights after the recovery: %v, %s", err, out)
	}

	// The lost master returns, first with its stale log and then with an empty one.
	procs[1].Start()
	testenv.Until(t, "the returning master reports that it is no longer a member", func() bool {
		out, _ := daemons.RunMezzo(t, "admin", "replog", "status", "--master="+addrs[1])
		return strings.Contains(out, "to join again, stop it and remove "+filepath.Join(dirs[1], "log"))
	})
	if daemons.Get(addrs[0], "/state", nil) != http.StatusOK {
		t.Error("the survivor is no longer the leader")
	}
	procs[1].Kill()
	if err := os.RemoveAll(filepath.Join(dirs[1], "log")); err != nil {
		t.Fatal(err)
	}
	procs[1].Start()
	testenv.Until(t, "both masters are voters", func() bool {
		out, _ := daemons.RunMezzo(t, "admin", "replog", "status", "--master="+addrs[0])
		// The output includes "any 2 of A, B form a quorum".
		return strings.Contains(out, "2 of "+strings.Join(addrs, ", "))
	})
}

// TestUnknownReplica checks that a single master does not give a vote in its replicated log to a
// master that it was not configured with. It must therefore still be able to become the leader
// after the unknown master is gone.
func TestUnknownReplica(t *testing.T) {
	t.Parallel()
	addrs := daemons.FreeAddrs(2)
	m := &daemons.Masters{T: t, Addrs: addrs[:1]}
	lone := native.Launch(t, m.Args(addrs[0], t.TempDir())...)
	m.AwaitLeader()
	// The second master lists both addresses, but the first was started without --masters.
	unknown := native.Launch(t, append(m.Args(addrs[1], t.TempDir()), "--masters="+strings.Join(addrs, ","))...)
	testenv.Until(t, "the unknown master is a learner", func() bool {
		out, _ := daemons.RunMezzo(t, "admin", "replog", "status", "--master="+addrs[0])
		return strings.Contains(out, "without a vote: "+addrs[1])
	})
	if out, err := daemons.RunMezzo(t, "admin", "replog", "add", addrs[1], "--master="+addrs[0]); err == nil ||
		!strings.Contains(out, "too many members") {
		t.Errorf("mezzo admin replog add for the unknown master: %v, %s", err, out)
	}
	// If the second master had become a voter, the first would now lack a quorum.
	unknown.Kill()
	lone.Kill()
	lone.Start()
	m.AwaitLeader()
}
