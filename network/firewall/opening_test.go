package firewall_test

import (
	"testing"

	"mezzo/network/firewall"
)

// The listings are shortened from those of Docker 20.10, ufw 0.36 and RHEL's iptables-services.
func TestOpening(t *testing.T) {
	const ufw = "-A FORWARD -j ufw-before-forward\n-A FORWARD -j ufw-after-logging-forward\n-A FORWARD -j ufw-reject-forward\n"
	for listing, want := range map[string]int{
		"-P FORWARD ACCEPT\n-P INPUT DROP\n-A INPUT -j DROP\n": 0,
		"-P FORWARD DROP\n": 1,
		"-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n-A FORWARD -s 10.0.0.0/8 -j DROP\n": 3,
		"-P FORWARD DROP\n" + ufw:   2,
		"-P FORWARD ACCEPT\n" + ufw: 0,
		"-P FORWARD ACCEPT\n-A INPUT -j ACCEPT\n-A FORWARD -j REJECT --reject-with icmp-host-prohibited": 1,
	} {
		if got, _ := firewall.Opening(listing, "FORWARD"); got != want {
			t.Errorf("position %d, want %d, in:\n%s", got, want, listing)
		}
	}
}
