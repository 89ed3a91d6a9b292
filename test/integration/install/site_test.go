package install

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"mezzo/images/imagetest"
	"mezzo/test/e2e/cluster"
	"mezzo/test/e2e/machines"
)

// site is the machines, and the page that the steps follow on them.
type site struct {
	machines.Set
	page map[string]string // code blocks by name
	h1   *cluster.Node     // the first machine
}

// untilCount waits until a script on h1 prints a word a number of times.
func (s *site) untilCount(t *testing.T, script, word string, want int) {
	t.Helper()
	s.Until(t, fmt.Sprintf("%q appears %d times", word, want), func() error {
		out, err := s.Output(t.Context(), s.h1, script)
		matches := slices.DeleteFunc(strings.Fields(out), func(w string) bool { return w != word })
		if err == nil && len(matches) != want {
			err = fmt.Errorf("%s printed:\n%s", script, out)
		}
		return err
	})
}

// mirrorPort is fixed, because machines that were kept from an earlier run know it.
const mirrorPort = "5000"

// serveMirror stands in for Docker Hub, which the machines can't reach, until the test ends.
func (s *site) serveMirror(t *testing.T) {
	t.Helper()
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	local := httptest.NewServer(handler)
	defer local.Close()
	image, err := imagetest.Build(imagetest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ref, err := name.ParseReference(local.Listener.Addr().String() + "/library/busybox:1.36")
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.Write(ref, image); err != nil {
		t.Fatal(err)
	}
	l, err := s.Listen(t.Context(), "tcp", net.JoinHostPort(s.Host, mirrorPort))
	if err != nil {
		t.Fatal(err)
	}
	mirror := &httptest.Server{Listener: l, Config: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}}
	mirror.Start()
	t.Cleanup(mirror.Close)
}

// prepare makes the VMs look like installed machines. They get their names and addresses from the program that starts them,
// and would lose these in a reboot. They also lack sudo, a default route and the Internet.
func (s *site) prepare(t *testing.T) {
	hosts := "127.0.0.1 localhost\n"
	for i, n := range s.Nodes {
		hosts += fmt.Sprintf("%s h%d %s\n", n.Address, i+1, n.Name)
	}
	mirror := fmt.Sprintf("server = \"http://%s:%s\"\n", s.Host, mirrorPort)
	for i, n := range s.Nodes {
		s.Write(t, n, "/etc/hosts", hosts)
		s.Write(t, n, "/etc/hostname", fmt.Sprintf("h%d\n", i+1))
		s.Write(t, n, "/usr/local/bin/sudo", "#!/bin/sh\nexec \"$@\"\n")
		s.Write(t, n, "/etc/containerd/certs.d/docker.io/hosts.toml", mirror)
		s.Write(t, n, "/etc/mezzo/agent.conf.d/10-mirror.conf", "registry_hosts_dir=/etc/containerd/certs.d\n")
		s.Write(t, n, "/etc/systemd/system/network.service", fmt.Sprintf(`[Unit]
Before=network.target network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set eth0 address %s up
ExecStart=ip address add %s/24 dev eth0
ExecStart=ip route add default via %s
[Install]
WantedBy=multi-user.target
`, s.Sh(t, n, "cat /sys/class/net/eth0/address"), n.Address, s.Host))
	}
	s.AllowForEmulation(t)
	s.Everywhere(t, `id=$(cat /etc/machine-id)
		while umount /etc/machine-id 2>/dev/null; do :; done
		echo "$id" >/etc/machine-id
		hostname -F /etc/hostname
		chmod +x /usr/local/bin/sudo
		ip route replace default via `+s.Host+`
		systemctl -q enable network.service`)
}
