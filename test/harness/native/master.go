package native

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
)

// Master is a running `mezzo master` without agents. It requires authentication.
type Master struct {
	Addr      string // host:port
	Authority string // path of the certificate of the cluster's authority
}

// StartMaster starts a master on a free port of ip and waits until it is the leader. logins holds
// the entries of its credentials file as comma-separated JSON objects. The master is stopped when
// the test ends.
func StartMaster(tb testing.TB, ip, logins string, args ...string) *Master {
	tb.Helper()
	bin := Binary(tb)
	dir := tb.TempDir()
	port := testenv.FreePort()
	credentials := filepath.Join(tb.TempDir(), "credentials.json")
	if err := os.WriteFile(credentials, []byte(`{"credentials": [`+logins+`]}`), 0o600); err != nil {
		tb.Fatal(err)
	}
	args = append([]string{"master", "--ip=" + ip, "--port=" + port, "--work_dir=" + dir, "--credentials=" + credentials}, args...)
	p := (&Process{Bin: bin, Args: args, log: filepath.Join(tb.TempDir(), "log")}).launch(tb)
	m := &Master{Addr: net.JoinHostPort(ip, port), Authority: filepath.Join(dir, "identity", "authority.crt")}
	// `mezzo agents` succeeds once there is a leader. It needs no login because the tests run as root on the master's machine.
	p.until("the master leads", func() bool { return exec.Command(bin, "agents", "--master="+m.Addr).Run() == nil })
	return m
}
