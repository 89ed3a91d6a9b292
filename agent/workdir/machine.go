package workdir

import (
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/internal/inode"
)

// placeholders are firmware UUIDs that vendors give to many machines.
var placeholders = []string{
	"00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff",
	"03000200-0400-0500-0006-000700080009", "00020003-0004-0005-0006-000700080009",
}

// PlaceOf returns the current Place of a directory.
func PlaceOf(dir string) (Place, error) {
	info, err := inode.Stat(dir)
	if err != nil {
		return Place{}, err
	}
	p := Place{
		Path: dir, Inode: info.ID, Boot: readFact("/proc/sys/kernel/random/boot_id"), Hostname: readFact("/proc/sys/kernel/hostname"),
		// machine-id(5) asks programs not to disclose the ID itself.
		MachineID: fmt.Sprintf("%.16x", sha256.Sum256([]byte("mezzo "+readFact("/etc/machine-id")))),
	}
	if uuid := strings.ToLower(readFact("/sys/class/dmi/id/product_uuid")); !slices.Contains(placeholders, uuid) {
		p.Firmware = uuid
	}
	all, err := net.Interfaces()
	if err != nil {
		return Place{}, fmt.Errorf("list network interfaces: %w", err)
	}
	// Bridges and tunnels may have the same addresses on every clone. So virtual cards count only where
	// there are no others, as in a container.
	hasPhysical := slices.ContainsFunc(all, isPhysical)
	for _, card := range all {
		if len(card.HardwareAddr) == 0 || hasPhysical && !isPhysical(card) {
			continue
		}
		if ips := globalIPs(card); hasPhysical || len(ips) > 0 {
			p.Cards = append(p.Cards, card.HardwareAddr.String())
			p.IPs = append(p.IPs, ips...)
		}
	}
	return p, nil
}

func isPhysical(card net.Interface) bool {
	_, err := os.Stat(filepath.Join("/sys/class/net", card.Name, "device"))
	return err == nil
}

func globalIPs(card net.Interface) (ips []string) {
	addrs, _ := card.Addrs() // the card may have been removed
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			ips = append(ips, n.IP.String())
		}
	}
	return ips
}

// readFact returns the trimmed content of a file, or "" if it can't be read.
func readFact(path string) string {
	b, _ := os.ReadFile(path)
	return strings.TrimSpace(string(b))
}
