package hostile

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// ownerUID is the user who starts `mezzo local` with sudo, and otherUID is an unrelated user.
// Neither needs an entry in /etc/passwd.
const ownerUID, otherUID = 1234, 1235

// runAs runs a program as uid and returns its output. The environment contains only MEZZO_MASTER and
// HOME.
func runAs(uid uint32, master, home string, args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = []string{"MEZZO_MASTER=" + master, "HOME=" + home}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestLocalUsers checks that `mezzo local` serves root and the user who started it without a login,
// and rejects other users of the machine. It sends requests as each user, with the CLI and with
// plain HTTP.
func TestLocalUsers(t *testing.T) {
	testenv.NeedRoot(t, "acts as several users")
	bin := native.Binary(t)
	t.Setenv("SUDO_UID", itoa(ownerUID)) // makes `mezzo local` believe that ownerUID ran it with sudo
	c := native.Start(t)
	busybox, err := exec.LookPath("busybox")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		uid     uint32
		allowed bool
		name    string
	}{{0, true, "root"}, {ownerUID, true, "the user who started it"}, {otherUID, false, "another user"}} {
		for _, args := range [][]string{
			{bin, "agents"},
			{busybox, "wget", "-q", "-O", "-", "http://" + c.Master + "/slaves"},
			{busybox, "wget", "-q", "-O", "-", "http://" + c.Agents[0] + "/containers"},
		} {
			out, err := runAs(row.uid, c.Master, "/nonexistent", args...)
			if row.allowed && err != nil {
				t.Errorf("%s: %s: %v, want success\n%s", row.name, strings.Join(args, " "), err, out)
			}
			unauthorized := err != nil && (strings.Contains(out, "401") || strings.Contains(out, "you have to log in"))
			if !row.allowed && !unauthorized {
				t.Errorf("%s: %s: %v, want status 401\n%s", row.name, strings.Join(args, " "), err, out)
			}
		}
	}
	// A task is an anonymous caller, even if it runs as root with the host's network and files.
	// This task prints its UID, 0, and then "refused" if wget fails.
	get := busybox + " wget -q -O - http://" + c.Master + "/slaves"
	if out := c.Run(t, "--host-files", "--", "sh", "-c", "id -u; "+get+" || echo refused"); !strings.Contains(out, "0\nrefused") {
		t.Errorf("the master served a task without a login: %s", out)
	}
}

// TestLocalToken checks that commands can log in with the token that `mezzo local` stores for the
// user who started it. They need it when a proxy, container or VM hides the caller's UID.
func TestLocalToken(t *testing.T) {
	testenv.NeedRoot(t, "acts as several users")
	bin := native.Binary(t)
	dir := filepath.Dir(bin)
	// `mezzo local` writes the token to $XDG_CONFIG_HOME/mezzo/local/PORT.json.
	config := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", config)
	c := native.Start(t)
	_, port, _ := strings.Cut(c.Master, ":")
	stored := filepath.Join(config, "mezzo", "local", port+".json")
	text, err := os.ReadFile(stored)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(stored); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the token's file: %+v, %v; want mode 0600", info, err)
	}
	// Run the commands as otherUID, so that the master sees an untrusted UID, as it would behind a proxy.
	// With dir as HOME, they look for the token below dir/.config.
	local := filepath.Join(dir, ".config", "mezzo", "local")
	if err := os.MkdirAll(local, 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := runAs(otherUID, c.Master, dir, bin, "agents"); err == nil {
		t.Errorf("the command succeeded without the token: %s", out)
	}
	if err := os.WriteFile(filepath.Join(local, port+".json"), text, 0o644); err != nil {
		t.Fatal(err)
	}
	out, err := runAs(otherUID, c.Master, dir, bin, "run", "--image="+c.Image, "--", "echo", "hi")
	if err != nil || !strings.Contains(out, "hi\n") {
		t.Errorf("with the token: %v\n%s", err, out)
	}
}
