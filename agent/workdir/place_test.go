package workdir

import "testing"

// TestDifference checks which changes leave a directory the original.
func TestDifference(t *testing.T) {
	type changes []func(*Place)
	reboot := func(p *Place) { p.Boot = "other" }
	newIP := func(p *Place) { p.IPs = []string{"other"} }
	newName := func(p *Place) { p.Hostname = "other" }
	newCard := func(p *Place) { p.Cards = []string{"other"} }
	newBoard := func(p *Place) { p.Firmware = "other" }
	noFirmware := func(p *Place) { p.Firmware = "" }
	newSystem := func(p *Place) { p.MachineID = "other" }
	copied := func(p *Place) { p.Inode = "other" }
	newPath := func(p *Place) { p.Path = "/other" }
	for _, tc := range []struct {
		name     string
		changes  changes
		original bool
	}{
		{"reboot with a new address and name", changes{noFirmware, reboot, newIP, newName}, true},
		{"new network card and system", changes{reboot, newCard, newIP, newSystem}, true},
		{"random hardware address", changes{noFirmware, reboot, newCard}, true},
		{"agent in a new container", changes{noFirmware, newCard, newIP, newName, newSystem}, true},
		{"copied to a larger disk at the same path", changes{copied, reboot, newIP}, true},
		{"cloned virtual machine", changes{reboot, newBoard}, false},
		{"cloned disk", changes{noFirmware, reboot, newCard, newIP}, false},
		{"cloned disk behind NAT", changes{noFirmware, reboot, newSystem}, false},
		{"copy in another container", changes{copied, newCard, newIP}, false},
		{"copy under another host name", changes{copied, newName}, false},
		{"copy on the same machine", changes{copied, newPath}, false},
	} {
		before := Place{Path: "/w", Inode: "i", Boot: "b", Firmware: "f", MachineID: "m", Hostname: "h", Cards: []string{"c"}, IPs: []string{"a"}}
		now := before
		for _, change := range tc.changes {
			change(&now)
		}
		if why := before.Difference(now); (why == "") != tc.original {
			t.Errorf("%s: Difference = %q, want original = %v", tc.name, why, tc.original)
		}
	}
}

// TestNewMachineID checks a board without a firmware UUID whose /etc/machine-id is new after a reboot.
func TestNewMachineID(t *testing.T) {
	for card, original := range map[string]bool{"dc:a6:32:01:02:03": true, "52:54:00:12:34:56": false} {
		before := Place{Inode: "i", Boot: "1", MachineID: "1", Cards: []string{card}}
		now := Place{Inode: "i", Boot: "2", MachineID: "2", Cards: []string{card}}
		if why := before.Difference(now); (why == "") != original {
			t.Errorf("%s: Difference = %q, want original = %v", card, why, original)
		}
	}
}
