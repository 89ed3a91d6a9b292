package install

import (
	"bytes"
	"context"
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
	"golang.org/x/sync/errgroup"

	"mezzo/images/imagetest"
	"mezzo/test/e2e/cluster"
)

// site is the machines, and the page that the steps follow on them.
type site struct {
	*cluster.Cluster
	page map[string]string // code blocks by name
	h1   *cluster.Node     // the first machine
}

// patience is how long a command or a condition may take on real hardware.
const patience = 2 * time.Minute

// try runs a shell script as root. It returns stdout followed by stderr, and the exit code.
func (s *site) try(ctx context.Context, n *cluster.Node, script string) (string, int, error) {
	ctx, cancel := context.WithTimeout(ctx, s.ScaleTimeout(patience))
	defer cancel()
	r, err := n.Run(ctx, "sh", "-ec", script)
	return strings.TrimSpace(r.Stdout + r.Stderr), r.Code, err
}

// output is like try, but an exit code other than 0 is an error.
func (s *site) output(ctx context.Context, n *cluster.Node, script string) (string, error) {
	out, code, err := s.try(ctx, n, script)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	if err != nil {
		return out, fmt.Errorf("%s: %s: %w\n%s", n.Name, strings.TrimSpace(script), err, out)
	}
	return out, nil
}

// sh runs a script that must succeed, and logs and returns its output.
func (s *site) sh(t *testing.T, n *cluster.Node, script string) string {
	t.Helper()
	out, err := s.output(t.Context(), n, script)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s$ %s\n%s", n.Name, strings.TrimSpace(script), out)
	return out
}

// everywhere runs a script that must succeed on all machines at the same time, and returns their outputs.
func (s *site) everywhere(t *testing.T, script string) []string {
	t.Helper()
	outputs := make([]string, len(s.Nodes))
	var all errgroup.Group
	for i, n := range s.Nodes {
		all.Go(func() (err error) {
			outputs[i], err = s.output(t.Context(), n, script)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	t.Logf("all$ %s\n%s", strings.TrimSpace(script), strings.Join(outputs, "\n--\n"))
	return outputs
}

// until calls check until it succeeds. It pauses between attempts, because they take CPU time from the machines.
func (s *site) until(t *testing.T, what string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(s.ScaleTimeout(patience))
	for attempts := time.Tick(3 * time.Second); ; <-attempts {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

// untilCount waits until a script on h1 prints a word a number of times.
func (s *site) untilCount(t *testing.T, script, word string, want int) {
	t.Helper()
	s.until(t, fmt.Sprintf("%q appears %d times", word, want), func() error {
		out, err := s.output(t.Context(), s.h1, script)
		matches := slices.DeleteFunc(strings.Fields(out), func(w string) bool { return w != word })
		if err == nil && len(matches) != want {
			err = fmt.Errorf("%s printed:\n%s", script, out)
		}
		return err
	})
}

// write creates a file on a machine.
func write(t *testing.T, n *cluster.Node, path, text string) {
	t.Helper()
	if err := n.WriteFile(t.Context(), path, bytes.NewBufferString(text), 0o644); err != nil {
		t.Fatal(err)
	}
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
		write(t, n, "/etc/hosts", hosts)
		write(t, n, "/etc/hostname", fmt.Sprintf("h%d\n", i+1))
		write(t, n, "/usr/local/bin/sudo", "#!/bin/sh\nexec \"$@\"\n")
		write(t, n, "/etc/containerd/certs.d/docker.io/hosts.toml", mirror)
		write(t, n, "/etc/mezzo/agent.conf.d/10-mirror.conf", "registry_hosts_dir=/etc/containerd/certs.d\n")
		if s.Factor > 1 { // emulated masters can't keep up with the default lease, and a killed agent needs 10 s to return
			write(t, n, "/etc/mezzo/master.conf.d/10-slow.conf", "log_lease=6secs\nagent_lost_timeout=60secs\n")
		}
		write(t, n, "/etc/systemd/system/network.service", fmt.Sprintf(`[Unit]
Before=network.target network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set eth0 address %s up
ExecStart=ip address add %s/24 dev eth0
ExecStart=ip route add default via %s
[Install]
WantedBy=multi-user.target
`, s.sh(t, n, "cat /sys/class/net/eth0/address"), n.Address, s.Host))
	}
	s.everywhere(t, `id=$(cat /etc/machine-id)
		while umount /etc/machine-id 2>/dev/null; do :; done
		echo "$id" >/etc/machine-id
		hostname -F /etc/hostname
		chmod +x /usr/local/bin/sudo
		ip route replace default via `+s.Host+`
		systemctl -q enable network.service`)
}
