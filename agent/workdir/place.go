package workdir

import (
	"net"
	"slices"
)

// This file recognizes whether an agent's work_dir is the original or a copy.
//
// A copy has the same ID and certificate, so the evidence must come from outside the files. No single
// fact is enough: a cloned disk has the same /etc/machine-id, many machines have no firmware UUID,
// and an original may get a new address, name or network card. See docs/design/machines.md#an-agents-identity.

// Place describes a directory and the machine that it is on. Facts that are not known are empty.
type Place struct {
	Path      string   `json:"path"`
	Inode     string   `json:"inode"`      // changes when files are copied, but not when a whole disk is
	Boot      string   `json:"boot_id"`    // changes with each reboot
	Firmware  string   `json:"firmware"`   // the UUID of the mainboard or virtual machine
	MachineID string   `json:"machine_id"` // a hash of /etc/machine-id
	Hostname  string   `json:"hostname"`   // the kernel's, not --hostname
	Cards     []string `json:"cards"`      // hardware addresses of the network cards
	IPs       []string `json:"ips"`        // IP addresses of those cards
}

// Difference returns why a directory that was last used at p may be a copy if it is found at now. It
// returns "" if the directory is the original, or has replaced the original.
func (p Place) Difference(now Place) string {
	hasFirmware := p.Firmware != "" && now.Firmware != ""
	sameCards := overlap(p.Cards, now.Cards) || len(p.Cards)+len(now.Cards) == 0
	sameAddress := p.Hostname == now.Hostname && overlap(p.IPs, now.IPs)
	sameInode := p.Inode == now.Inode
	switch {
	case hasFirmware && p.Firmware != now.Firmware:
		return "the firmware has another UUID"
	case sameInode && (p.Boot == now.Boot || hasFirmware || overlap(worldwide(p.Cards), now.Cards)):
		return ""
	case p.MachineID != now.MachineID:
		return "/etc/machine-id is different"
	case !sameCards && !sameAddress: // some boards choose a new hardware address at each boot
		return "the network interfaces are different"
	case !sameInode && (p.Path != now.Path || p.Hostname != now.Hostname):
		return "its files were copied"
	}
	return ""
}

// worldwide returns the hardware addresses that a manufacturer has assigned. Software chooses the others,
// and may give all clones the same.
func worldwide(cards []string) []string {
	const locallyAdministered = 0x02
	return slices.DeleteFunc(slices.Clone(cards), func(card string) bool {
		address, err := net.ParseMAC(card)
		return err != nil || address[0]&locallyAdministered != 0
	})
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
