package conformance

import (
	"flag"
	"os"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

var dockerDir = flag.String("docker", "", "`directory` with the programs of Docker, as docker.sh prints it; TestDocker needs it")

// dockerScript starts the engine. Whatever its flags say, it writes to /etc, /opt and the kernel's settings, so it gets
// copies of the first two and can only read the third. It also needs a /sys that shows the host's network.
const dockerScript = `
cd "$1"
mkdir up work /run/cgroup
cp /etc/hosts /etc/resolv.conf up
mount -t overlay -o lowerdir=/etc,upperdir=up,workdir=work etc /etc
mount -t tmpfs opt /opt
for dir in kernel vm fs; do mount --bind -o ro /proc/sys/$dir /proc/sys/$dir; done
mount --rbind /sys/fs/cgroup /run/cgroup
umount --lazy /sys
mount -t sysfs sys /sys
mount --move /run/cgroup /sys/fs/cgroup
PATH=$2:$PATH exec dockerd --data-root="$1/docker" --cgroup-parent=/mezzo-conformance --exec-opt=native.cgroupdriver=cgroupfs`

// TestDocker plays the stories under real Docker Compose, and writes its answers to testdata.
func TestDocker(t *testing.T) {
	if *dockerDir == "" {
		t.Skip("needs Docker; `make conformance` runs it")
	}
	netns.Run(t, func(n *netns.Network) {
		serveOutside(t, n)
		t.Cleanup(func() { n.Client.Sh("find /sys/fs/cgroup -depth -type d -path '*/mezzo-conformance*' -delete || true") })
		h := n.AddHost("h1", 4096)
		t.Cleanup(h.PowerOff)
		engine := h.Spawn("sh", "-ec", dockerScript, "sh", h.Disk, *dockerDir)
		n.Until("Docker's engine answers", func() bool {
			if engine.Ended() {
				t.Fatalf("Docker's engine has ended:\n%s", engine.Output())
			}
			return strings.Contains(engine.Output(), "API listen on")
		})
		program := *dockerDir + "/docker-compose"
		header := "# " + h.Run(program, "version") + "# " + h.Run(*dockerDir+"/dockerd", "--version")
		for _, s := range play(t, n, h, "ENGINE=docker", "PROGRAM="+program) {
			if s.process.Wait() == 0 {
				check(t, os.WriteFile(s.path("docker.txt"), []byte(header+s.process.Stdout.String()), 0o644))
			}
		}
	})
}
