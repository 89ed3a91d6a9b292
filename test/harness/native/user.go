package native

import (
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
)

// User runs commands with a home directory, and therefore logins, of its own. It is root until it logs in.
type User struct {
	Home         string
	Master       string // the value of MEZZO_MASTER
	Unprivileged bool   // commands run as nobody
	Relayed      bool   // commands reach agents only through the leader

	input string
}

// nobodyID is the ID of a user that every system has and that owns nothing.
const nobodyID = 65534

// NewUser returns a user with an empty home directory. master has the format of the --master flag.
func NewUser(tb testing.TB, master string) User { return User{Home: tb.TempDir(), Master: master} }

// Typing returns the same user, whose commands get input on their stdin.
func (u User) Typing(input string) User {
	u.input = input
	return u
}

func (u User) run(tb testing.TB, stdout, stderr io.Writer, args []string) error {
	ctx, cancel := context.WithTimeout(tb.Context(), testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, Binary(tb), args...)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER="+u.Master, "HOME="+u.Home, "XDG_CONFIG_HOME="+u.Home)
	if u.Relayed {
		cmd.Env = append(cmd.Env, "MEZZO_RELAY=always")
	}
	if u.Unprivileged {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(u.input), stdout, stderr
	return cmd.Run()
}

// Run runs `mezzo args…`, and returns its stdout and stderr.
func (u User) Run(tb testing.TB, args ...string) (stdout, stderr string, err error) {
	var out, errOut strings.Builder
	err = u.run(tb, &out, &errOut, args)
	return out.String(), errOut.String(), err
}

// Output is like Run, but returns stdout and stderr together.
func (u User) Output(tb testing.TB, args ...string) (string, error) {
	var out strings.Builder
	err := u.run(tb, &out, &out, args)
	return out.String(), err
}

// Must returns the trimmed stdout of a command that must succeed.
func (u User) Must(tb testing.TB, args ...string) string {
	tb.Helper()
	stdout, stderr, err := u.Run(tb, args...)
	if err != nil {
		tb.Fatalf("mezzo %v: %v\n%s%s", args, err, stdout, stderr)
	}
	return strings.TrimSpace(stdout)
}

// Succeeds checks that a command succeeds, and prints want.
func (u User) Succeeds(tb testing.TB, want string, args ...string) {
	tb.Helper()
	if out, err := u.Output(tb, args...); err != nil || !strings.Contains(out, want) {
		tb.Errorf("mezzo %v: %v, want a success with %q\n%s", args, err, want, out)
	}
}

// Fails checks that a command fails, and prints want.
func (u User) Fails(tb testing.TB, want string, args ...string) {
	tb.Helper()
	if out, err := u.Output(tb, args...); err == nil || !strings.Contains(out, want) {
		tb.Errorf("mezzo %v: %v, want a failure with %q\n%s", args, err, want, out)
	}
}
