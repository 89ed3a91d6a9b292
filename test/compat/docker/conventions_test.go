package docker

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// TestConventions checks what images expect of a runtime because Docker provides it.
func TestConventions(t *testing.T) {
	c := native.Start(t)
	r := newRegistry(t)
	f := subscribe(t, c, "me")
	f.check(accountCases(r))
	f.check(imageVolumeCases(r))
	f.check(highIDCases(r))
	f.check(capabilityCases(r))
	f.check(hostileCases(r))
	testenv.Until(t, "the volumes of images are removed with their containers", func() bool {
		left, _ := filepath.Glob(c.Dir + "/w/agent0/containers/volumes/*")
		return len(left) == 0
	})
}

// TestNameServersChange checks that a running task sees it when the host's /etc/resolv.conf becomes
// another file. The cluster runs in a mount namespace of its own, so the real file stays as it is.
func TestNameServersChange(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\nexec unshare --mount '" + native.Binary(t) + "' \"$@\"\n"
	must(t, os.WriteFile(dir+"/mezzo", []byte(script), 0o755))
	t.Setenv("MEZZO_BIN", dir+"/mezzo")
	c := native.Start(t)
	c.Run(t, "--detach", "--name=app", "--image="+c.Image, "--", "sleep", "1000")
	read := func() (string, error) {
		out, err := c.Command(t.Context(), "exec", "app", "cat", "/etc/resolv.conf").Output()
		return string(out), err
	}
	testenv.Until(t, "the task runs", func() bool {
		_, err := read()
		return err == nil
	})
	const changed = "nameserver 127.0.0.154\n"
	must(t, os.WriteFile(dir+"/new", []byte(changed), 0o644))
	must(t, exec.Command("nsenter", "--mount", "--target", strconv.Itoa(c.Daemon.PID()),
		"mount", "--bind", dir+"/new", "/etc/resolv.conf").Run())
	testenv.Until(t, "the task has the new name server", func() bool {
		text, _ := read()
		return text == changed
	})
}

func accountCases(r registry) []taskCase {
	machine, err := os.Hostname()
	must(r.t, err)
	image := r.image("linked", oci.Config{},
		file{name: "etc/hostname", content: "builder\n"},
		file{name: "store/passwd", content: "root:x:0:0::/admin:/bin/sh\nnix:x:7:7::/nix:/bin/sh\n"},
		file{name: "store/group", content: "root:x:0:\nwheel:x:10:root,nix\n"},
		file{name: "etc/passwd", link: "/store/passwd"}, file{name: "etc/group", link: "../../../store/group"})
	names := shell("cat /etc/hostname; env | grep ^HOSTNAME=")
	return []taskCase{
		{"linked account files", docker(image, "user=nix"), shell("echo $HOME $(id -G)"), "/nix 7 10\n"},
		{"root's account", docker(image), shell("echo $HOME $(id -G)"), "/admin 0 10\n"},
		{"own host name", docker(image, "hostname=web"), names, "web\nHOSTNAME=web\n"},
		{"the machine's host name", mesos(image), names, machine + "\nHOSTNAME=" + machine + "\n"},
		{"root edits /etc/hosts", docker(image), shell("echo ::1 mine >>/etc/hosts && tail -n 1 /etc/hosts"), "::1 mine\n"},
	}
}

func imageVolumeCases(r registry) []taskCase {
	volumes := map[string]struct{}{"/db/data/": {}, "new": {}, "/mnt": {}, "/etc": {}, "/": {}, "/proc/x": {}, "/bin/busybox": {}}
	image := r.image("volumes", oci.Config{Volumes: volumes}, file{name: "alias", link: "/db"},
		file{name: "db/data/", owner: 70, mode: 0o700}, file{name: "db/data/seed", content: "seed\n", owner: 71})
	use := shell("cd /db/data && stat -c %u:%a . seed && cat seed && touch x /new/x")
	const filled = "70:700\n71:755\nseed\n"
	covered := func(path string) string {
		return docker(image) + ` volumes { host_path: "own" mode: RW container_path: "` + path + `" }`
	}
	write := shell("mkdir -p /db/data && echo row >/db/data/row && cat $MESOS_SANDBOX/own/data/row")
	return []taskCase{
		{"VOLUME with a read-only root", docker(image, "read-only=true"), use, filled},
		{"an anonymous volume", docker(image, "volume=/db/data"), use, filled},
		{"VOLUME hides no other mount", docker(image, "hostname=web"), shell("test -f $MESOS_SANDBOX/stdout && cat /etc/hostname"), "web\n"},
		{"VOLUME below a task's volume", covered("/db"), write, "row\n"},
		{"VOLUME below a linked volume", covered("/alias"), write, "row\n"},
	}
}

// hostileCases have images that attack the agent.
func hostileCases(r registry) []taskCase {
	withVolume := func(path string) oci.Config { return oci.Config{Volumes: map[string]struct{}{path: {}}} }
	host := r.t.TempDir()
	must(r.t, os.Symlink("/secret", host+"/link"))
	crowd := r.image("crowd", oci.Config{}, file{name: "etc/passwd", content: strings.Repeat("a\n", 200_000)})
	spy := r.image("spy", withVolume("/a/link"), file{name: "a", link: "b"}, file{name: "b", link: host})
	return []taskCase{
		{"VOLUME reads no symlink of the host", docker(spy), shell("test ! -e /secret && test -d /a/link"), ""},
		{"VOLUME in a loop", docker(r.image("loop", withVolume("/a"), file{name: "a", link: "a"})), shell("true"), ""},
		{"longest VOLUME", docker(r.image("endless", withVolume(strings.Repeat("/", 4096)))), shell("true"), ""},
		{"VOLUME beyond the limit", docker(r.image("beyond", withVolume(strings.Repeat("/", 4e6)))), shell("true"), "error: with 262144 allowed"},
		{"endless /etc/passwd", docker(crowd), shell("true"), "error: /etc/passwd must have at most"},
		{"/etc/group is not a file", docker(r.image("group", oci.Config{}, file{name: "etc/group/"})), shell("true"), "error: regular file"},
		{"huge configuration", docker(r.image("huge", withVolume(strings.Repeat("/", 9e6)))), shell("true"), "error: bytes allowed"},
	}
}

func highIDCases(r registry) []taskCase {
	image := r.image("high", oci.Config{},
		file{name: "app/", owner: 1185200044, mode: 0o700}, file{name: "app/conf", content: "x\n", owner: 4294967294, mode: 0o600},
		file{name: "etc/passwd", content: "root:x:0:0::/:/bin/sh\nldap:x:200000:300000::/:/bin/sh\n"})
	var scattered []file
	for i := 1; i < 200; i++ {
		scattered = append(scattered, file{name: strings.Repeat("x", i), owner: i << 20})
	}
	return []taskCase{
		{"files with high IDs", docker(image), shell("cat /app/conf && stat -c %u /app && touch /app/y && chown -R 1 /app"), "x\n1185200044\n"},
		{"no ID is a user of the host", docker(image), shell("awk '$2 < 524288 || $1 == $2' /proc/self/uid_map"), ""},
		{"a high user", docker(image, "user=100000"), shell("cd $MESOS_SANDBOX && touch f && stat -c %u f >/dev/stdout"), "100000\n"},
		{"su to a high account", docker(image), shell("su ldap -c 'id -g'"), "300000\n"},
		{"an ID that nothing names", docker(image), shell("chown 777777 /app"), "error: group-add"},
		{"group-add names an ID", docker(image, "group-add=777777"), shell("chown 777777 /app"), ""},
		{"too many high IDs", docker(r.image("scattered", oci.Config{}, scattered...)), shell("true"), "error: --user_namespaces=off"},
	}
}

func capabilityCases(r registry) []taskCase {
	path, err := exec.LookPath("busybox")
	must(r.t, err)
	busybox, err := os.ReadFile(path)
	must(r.t, err)
	// marked returns busybox with capabilities 8 to 15 as `setcap …=ep` sets them (struct vfs_cap_data).
	marked := func(name, bits string) file {
		value := "\x01\x00\x00\x02\x00" + bits + strings.Repeat("\x00", 14)
		return file{name: name, content: string(busybox), records: map[string]string{"SCHILY.xattr.security.capability": value}}
	}
	const netBindService, netAdmin, netRaw = "\x04", "\x10", "\x20"
	image := r.image("capabilities", oci.Config{}, marked("opt/grep", netRaw), marked("opt/true", netAdmin),
		marked("opt/awk", netBindService))
	const permitted = "/opt/grep CapPrm /proc/self/status"
	return []taskCase{
		// The mask is the default set, which lacks NET_RAW (0x2000).
		{"NET_RAW starts but is not granted", docker(image), shell(permitted), "CapPrm:\t00000000000405fb\n"},
		{"nor to another user", docker(image, "user=app"), shell(permitted), "CapPrm:\t0000000000000000\n"},
		{"a user's command gets a permitted one", docker(image, "user=app"),
			`shell: false arguments: ["/opt/awk", "/CapEff/", "/proc/self/status"]`, "CapEff:\t0000000000000400\n"},
		{"a user's script is explained", docker(image, "user=app"), shell("/opt/awk 1 /proc/vmallocinfo"), "error: init=false"},
		{"NET_ADMIN is explained", docker(image), `shell: false value: "/opt/true"`, "error: true has the file capability NET_ADMIN"},
	}
}
