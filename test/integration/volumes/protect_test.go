package volumes

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/test/harness/netns"
)

// cacheFile is a project with an anonymous volume, to which only the hook writes, as with Redis.
// Its arguments are the image, its hook, and further keys of the service.
const cacheFile = `
services:
  cache:
    image: %s
    command: [sh, -c, "exec sleep 1000"]
    init: true
    volumes: [/data]
    x-mezzo: {snapshots: 1d, snapshot_hook: %q}
    %s
`

// snapshots returns the catalogue of a volume.
func (s *site) snapshots(volume string) services.VolumeSnapshots {
	s.t.Helper()
	var c services.Catalogue
	output := s.member.Succeeds("mezzo volumes snapshots -o json 2>/dev/null " + volume)
	if err := json.Unmarshal([]byte(output), &c); err != nil || len(c.Volumes) == 0 {
		s.t.Fatalf("the snapshots of %s: %v: %s", volume, err, output)
	}
	return c.Volumes[0]
}

// TestProtection follows snapshots from a line in a file to their deletion. The histories of orchestrator/core have the
// cases that take time.
func TestProtection(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{})
		c := s.startLedger("{x-mezzo: {snapshots: 1h}}")
		s.await("mezzo volumes snapshots", "shop_data  protected", "every 1h")
		first := s.snapshots("shop_data").Snapshots[0]
		at := slices.IndexFunc(s.Agents, func(h *netns.Host) bool { return h.Name == first.Where || h.IP == first.Where })
		if at < 0 || s.Agents[at] == c.home() {
			t.Fatalf("the volume is on %s, and its snapshot in %s", c.home(), first.Where)
		}
		store, files := s.Agents[at], filepath.Join(s.Agents[at].WorkDir(), "repositories/volumes/shop/shop_data")
		s.member.Succeeds("mezzo volumes snapshot shop_data", "of shop_data is in "+first.Where, "The writers paused for")
		s.member.Succeeds("mezzo volumes snapshots verify shop_data --all")
		c.keepsRows("snapshots")
		s.member.Fails("mezzo volumes protect shop_data --keep=1", "deletes snapshots of shop_data sooner; to go on, add --yes")
		s.member.Succeeds("mezzo volumes snapshots", "every 1h")

		s.Logf("a viewer only lists")
		viewer := s.AddUser(n.Client, "vera", "--team=shop", "--access=viewer")
		viewer.Succeeds("mezzo volumes snapshots shop_data", first.ID[:12], "manual")
		for _, verb := range []string{"snapshot", "protect", "protect --off", "snapshots rm --all", "snapshots verify", "snapshots scan"} {
			viewer.Fails("mezzo volumes "+verb+" shop_data", "may not change the services")
		}

		s.Logf("damage is found, and a new snapshot replaces it")
		const zero = `sh -c 'head -c $(wc -c <$0) /dev/zero >$0.x; mv $0.x $0'`
		store.Sh(fmt.Sprintf(`find %s -type f -path '*/shop_data/p*' -exec %s {} ';'`, files, zero)) // kopia's packs of data
		s.member.Fails("mezzo volumes snapshots verify shop_data "+first.ID[:8], "is damaged")
		s.Until("a new snapshot is good", func() bool {
			v := s.snapshots("shop_data")
			return v.Protection.State == services.Protected && v.Protection.Damaged == 2 && v.Protection.Activity == nil
		})
		if p := s.snapshots("shop_data").Protection; p.Error != "" || p.Last.Where == first.Where {
			t.Errorf("after the damage, the last snapshot is in %s, and the error is %q", p.Last.Where, p.Error)
		}

		s.Logf("a hook that fails stops the snapshot, and a snapshot of a privileged service needs the same permissions")
		s.up("app", fmt.Sprintf(cacheFile, s.Busybox(), "echo no room >&2; false", ""))
		s.await("mezzo volumes snapshots", "exited with status 1")
		s.await("mezzo logs app/cache", "no room")
		cache := s.snapshots("").Name
		powerful := fmt.Sprintf(cacheFile, s.Busybox(), "date >/data/dump", "cap_add: [NET_ADMIN]")
		s.Mezzo("up", "--team=shop", "-f", s.Write("app/compose.yaml", powerful))
		for _, command := range []string{"snapshot " + cache, "protect --off " + cache, "protect --all"} {
			s.member.Fails("mezzo volumes "+command, "app/cache has that host permission")
		}
		s.Mezzo("volumes", "snapshot", "--team=shop", cache)
		s.Mezzo("exec", "--team=shop", "app/cache", "cat", "/data/dump")

		s.Logf("snapshots outlive their volumes, and keep their team")
		for _, project := range []string{"app", "shop"} {
			s.Mezzo("down", "--team=shop", "--volumes", "--purge", project)
		}
		s.member.Succeeds("mezzo volumes snapshots", "removed")
		admin := s.AddUser(n.Client, "ada", "--access=admin", "--no-team")
		admin.Fails("mezzo team rm shop", "snapshots of shop_data")
		for _, volume := range []string{cache, "shop_data"} {
			s.member.Succeeds("mezzo volumes snapshots rm --all "+volume, "has no snapshots")
		}
		for _, h := range s.Agents {
			if left := h.Find(h.WorkDir(), "-path '*/repositories/volumes/*' -type f"); left != "" {
				t.Errorf("%s still has %s", h, left)
			}
		}
		admin.Succeeds("mezzo team rm shop")
	})
}
