package server

import "testing"

// TestNeighbours starts Debian's Docker, firewalld and ufw after mezzo. test/integration/site has the details, with older versions.
func TestNeighbours(t *testing.T) {
	s := setUp(t)
	s.up(t, "beside", `services:
  web:
    image: `+busybox+`
    command: sh -c 'echo task >/tmp/index.html; exec httpd -f -h /tmp'
    init: true
    ports: ["8091:80"]
`)
	// The doctor's exit code depends on other findings too.
	const tasksWork = `mezzo doctor cluster -o json --ignore port,tunnel >/run/report.json || true
		grep -q 'tried from inside' /run/report.json && ! grep -A3 '"network.blocked"' /run/report.json`
	s.await(t, s.n1, tasksWork)
	s.Sh(t, s.n1, "test $(sysctl -n net.ipv4.ip_forward) = 0")

	s.undo(t, s.n1, `docker rm -f guest; systemctl stop docker.socket docker firewalld; ufw disable
		ip link delete docker0; iptables -P FORWARD ACCEPT; sysctl -q net.ipv4.ip_forward=0`)
	s.Sh(t, s.n1, `systemctl start docker; iptables -S FORWARD | grep -x -- '-P FORWARD DROP'
		tar -c $(command -v busybox) $(ldd $(command -v busybox) | grep -o '/[^ ]*') -h | docker import - guest
		docker run -d --name guest -p 8092:80 guest busybox nc -ll -p 80 -e busybox echo guest`)
	s.await(t, s.n1, "docker exec guest busybox wget -qO- http://"+s.n1.Address+":8091 | grep task")
	s.Until(t, "Docker's published port answers another machine", func() error {
		return s.Command(t.Context(), "timeout", "5", "bash", "-c", "grep guest </dev/tcp/"+s.n1.Address+"/8092").Run()
	})
	s.await(t, s.n1, tasksWork)

	s.Sh(t, s.n1, "ufw allow 22/tcp; ufw --force enable")
	s.await(t, s.n1, tasksWork)
	s.Sh(t, s.n1, "ufw disable; systemctl start firewalld")
	s.await(t, s.n1, "firewall-cmd --permanent --zone=trusted --query-interface=mz+")
	s.Sh(t, s.n1, "firewall-cmd --reload")
	s.await(t, s.n1, tasksWork)
}
