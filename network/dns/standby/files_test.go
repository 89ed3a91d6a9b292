package standby

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"mezzo/network/dns/zone"
)

// TestAddClient gives one tenant's address to another, and then cuts the file at each byte of a further addition.
func TestAddClient(t *testing.T) {
	f := Files(t.TempDir())
	first, second := netip.MustParseAddr("10.64.4.1"), netip.MustParseAddr("10.64.4.2")
	err := errors.Join(f.SaveClients(map[netip.Addr]zone.Client{first: {Tenant: "ann", Project: "shop", Confined: true}}),
		f.AddClient(zone.Client{Address: first, Tenant: "bob"}))
	before, statErr := os.Stat(f.path(clientsFile))
	if err := errors.Join(err, statErr, f.AddClient(zone.Client{Address: second, Tenant: "eve"})); err != nil {
		t.Fatal(err)
	}
	if got := f.Clients(); got[second].Tenant != "eve" {
		t.Fatalf("got %v", got)
	}
	whole, _ := os.ReadFile(f.path(clientsFile))
	for size := int64(len(whole)) - 2; size >= before.Size(); size-- {
		if err := os.Truncate(f.path(clientsFile), size); err != nil {
			t.Fatal(err)
		}
		if got := f.Clients(); len(got) != 1 || got[first].Tenant != "bob" || got[first].Project != "" || got[first].Confined {
			t.Fatalf("with %d of %d bytes: got %v", size, len(whole), got)
		}
	}
}
