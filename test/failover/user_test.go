package failover

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"mezzo/test/native"
)

// user runs mezzo commands with a separate home directory, and therefore with separate logins.
type user struct {
	t            *testing.T
	home         string
	master       string // value of MEZZO_MASTER
	unprivileged bool   // run commands as nobodyID instead of root
}

// nobodyID is the ID of a user that every system has and that owns nothing.
const nobodyID = 65534

// run runs `mezzo args…` with stdin and returns what it printed.
func (u user) run(stdin string, args ...string) (string, error) {
	u.t.Helper()
	cmd := exec.Command(native.Binary(u.t), args...)
	// XDG_CONFIG_HOME is cleared so that logins are stored below HOME.
	cmd.Env = append(os.Environ(), "MEZZO_MASTER="+u.master, "HOME="+u.home, "XDG_CONFIG_HOME=")
	if u.unprivileged {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	}
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// expectSuccess checks that `mezzo args…` succeeds and that its output contains want.
func (u user) expectSuccess(want string, args ...string) {
	u.t.Helper()
	u.expect(false, want, args...)
}

// expectFailure checks that `mezzo args…` fails and that its output contains want.
func (u user) expectFailure(want string, args ...string) {
	u.t.Helper()
	u.expect(true, want, args...)
}

// expect runs `mezzo args…` and checks that its output contains want. The command must fail if
// wantErr is true, and succeed otherwise.
func (u user) expect(wantErr bool, want string, args ...string) {
	u.t.Helper()
	if out, err := u.run("", args...); (err != nil) != wantErr || !strings.Contains(out, want) {
		u.t.Errorf("mezzo %s: %v, %s\nwant %q", strings.Join(args, " "), err, out, want)
	}
}
