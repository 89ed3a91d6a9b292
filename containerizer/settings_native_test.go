package containerizer_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/containerizer"
)

// newTestbed (native_test.go) provides a Containerizer with a real containerd. Its spec method returns
// a Spec that runs a shell command in a busybox image, with the sandbox as its working directory.
// Its run method runs a Spec to completion and returns the output.

// TestSettings checks that Settings take effect, by running a script in a real container and
// comparing the end of its output. It also checks that a sysctl that would affect the host is
// rejected.
func TestSettings(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	for _, row := range []struct {
		name     string
		settings containerizer.Settings
		script   string
		want     string
	}{
		{"rlimits", containerizer.Settings{Rlimits: []containerizer.Rlimit{{
			Type: "RLIMIT_NOFILE", Soft: 1024, Hard: 1024,
		}, {Type: "RLIMIT_CORE"}}},
			"ulimit -n; ulimit -Hn; ulimit -c", "1024\n1024\n0\n"},
		{"shm", containerizer.Settings{ShmBytes: 8 << 20}, "df -k /dev/shm | awk 'NR==2 {print $2}'", "8192\n"},
		{"shm by default", containerizer.Settings{}, "df -k /dev/shm | awk 'NR==2 {print $2}'", "65536\n"},
		{"tmpfs", containerizer.Settings{Tmpfs: []containerizer.Tmpfs{{Target: "/scratch", Options: []string{"size=1m"}}}},
			"df -k /scratch | awk 'NR==2 {print $1, $2}'", "tmpfs 1024\n"},
		{"read-only", containerizer.Settings{ReadOnlyRoot: true},
			"touch /x 2>/dev/null || echo refused; touch $PWD/x && echo here", "refused\nhere\n"},
		{"no network", containerizer.Settings{NoNetwork: true}, "ls /sys/class/net", "lo\n"},
		{"sysctl", containerizer.Settings{
			NoNetwork: true, Sysctls: map[string]string{"net.ipv4.ip_default_ttl": "77"},
		}, "cat /proc/sys/net/ipv4/ip_default_ttl", "77\n"},
		// The loop below sets Spec.Hostname for the next two cases. Launch adds that name to
		// /etc/hosts with the address 127.0.1.1.
		{"hosts", containerizer.Settings{Hosts: []string{"10.9.8.7\tdb"}},
			"grep -c localhost /etc/hosts; tail -n 2 /etc/hosts", "10.9.8.7\tdb\n127.0.1.1\tweb.example web\n"},
		{"short host name", containerizer.Settings{}, "tail -n 1 /etc/hosts", "127.0.1.1\tbox\n"},
		{"dns", containerizer.Settings{DNS: containerizer.DNS{
			Servers: []string{"10.1.1.1"}, Search: []string{"a.b", "c"}, Options: []string{"ndots:3"},
		}},
			"grep -v '^#' /etc/resolv.conf | tail -n 3", "nameserver 10.1.1.1\nsearch a.b c\noptions ndots:3\n"},
		{"device", containerizer.Settings{Devices: []containerizer.Device{{
			Source: "/dev/null", Target: "/dev/mine", Access: "rw",
		}}},
			"test -c /dev/mine && echo x > /dev/mine && echo ok", "ok\n"},
		{"privileged", containerizer.Settings{Privileged: true},
			"mkdir /m && mount -t tmpfs tmpfs /m && echo mounted; grep -c ^CapEff:.*ffff /proc/self/status",
			"mounted\n1\n"},
		{"not privileged", containerizer.Settings{}, "mkdir /m; mount -t tmpfs tmpfs /m 2>/dev/null || echo refused", "refused\n"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := b.spec(t, row.script)
			s.Settings = row.settings
			switch row.name {
			case "hosts":
				s.Hostname = "web.example"
			case "short host name":
				s.Hostname = "box"
			}
			if s.Privileged || len(s.Devices) > 0 {
				s.Tenant = "" // the agent runs such containers without a user namespace
			}
			if end, stdout, stderr := b.run(t, s); end.Code != 0 || !strings.HasSuffix(stdout, row.want) {
				t.Errorf("end %+v, stdout %q, stderr %q; want code 0 and the suffix %q", end, stdout, stderr, row.want)
			}
		})
	}
	// Launch writes each container's hosts and resolv.conf below <StateDir>/etc.
	if left, err := os.ReadDir(filepath.Join(b.dir, "state", "etc")); err != nil || len(left) > 0 {
		t.Errorf("leftover hosts or resolv.conf files: %v, %v", left, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s := b.spec(t, "true")
	s.Sysctls = map[string]string{"kernel.panic": "1"}
	if _, err := b.Launch(ctx, s); err == nil {
		t.Error("Launch accepted the host-wide sysctl kernel.panic")
	}
}
