package install

import (
	"io"
	"net"
	"strconv"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// smallest follows docs/operation/requirements.md. While a job fills nearly all memory that the agent still offers, the kernel must
// kill no process, systemd must restart no daemon, and the site must keep its tasks.
func (s *site) smallest(t *testing.T) {
	block := func(name string) string { return testenv.Example(t, "../../../docs/operation/requirements.md", name) }
	size := s.Sh(t, s.h1, `echo $(nproc) $(awk '/^MemTotal/ {print int($2 / 1024)}' /proc/meminfo)`)
	cpus, memory, _ := strings.Cut(size, " ")
	if mib, err := strconv.Atoi(memory); err != nil || cpus != "1" || mib > 1024 {
		t.Fatalf("the machine has %s CPUs and %s MiB; `make smallest-test` starts one with 1 CPU and 1 GiB", cpus, memory)
	}
	s.Sh(t, s.h1, block("init"))
	s.Write(t, s.h1, "/root/compose.yaml", block("compose.yaml"))
	s.Sh(t, s.h1, block("up"))
	s.Sh(t, s.h1, "mezzo agents; free -m; ps -eo rss,args --sort=-rss | head -12 | cut -c-80") // the figures of the page

	const processes = "systemctl show -P MainPID mezzo-master mezzo-agent; pgrep -f '^httpd '"
	before := s.Sh(t, s.h1, processes)
	s.Sh(t, s.h1, block("job"))
	if after := s.Sh(t, s.h1, processes); after != before {
		t.Errorf("the daemons and the web servers were the processes %q, and are now %q", before, after)
	}
	s.Sh(t, s.h1, "grep -x 'oom_kill 0' /proc/vmstat")

	resp, err := s.h1.HTTPClient().Get("http://" + net.JoinHostPort(s.h1.Address, "8080"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "Hello\n" {
		t.Errorf("the site answers %q, %v; want Hello", body, err)
	}
}
