package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/repository"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/s3"
)

// TestSnapshotsAfterRevocation revokes the agent that stores a volume's snapshots. It must get no later one.
func TestSnapshotsAfterRevocation(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{})
		s.startLedger("{}")
		s.member.Succeeds("mezzo volumes snapshot shop_data")
		blobsOf := func(h *netns.Host) []string {
			all, _ := filepath.Glob(h.Path(h.WorkDir() + "/repositories/volumes/shop/shop_data/*"))
			return all
		}
		stolen := s.Agents[slices.IndexFunc(s.Agents, func(h *netns.Host) bool { return len(blobsOf(h)) > 0 })]
		before := blobsOf(stolen)
		n.Client.Shell().Succeeds("mezzo admin authority revoke "+stolen.Name, "It can't reach the snapshots on other agents")
		s.await("mezzo volumes snapshot shop_data")
		if after := blobsOf(stolen); !slices.Equal(before, after) {
			t.Errorf("the revoked agent had the blobs %q, and has %q", before, after)
		}
	})
}

// TestEarlierSnapshotsStayReadable changes all that leads to a snapshot: the ID of the agent that has it, the place for new
// ones, and the cluster's key.
func TestEarlierSnapshotsStayReadable(t *testing.T) {
	testenv.Long(t)
	s3.Install(t)
	netns.Run(t, func(n *netns.Network) {
		s, server, admin := startSite(t, n, netns.Options{}), s3.Real(t, n.Client.IP), n.Client.Shell()
		c := s.startLedger("{}")
		const take, verify = "mezzo volumes snapshot shop_data", "mezzo volumes snapshots verify shop_data --all"
		s.member.Succeeds(take)
		i := slices.IndexFunc(s.Agents, func(h *netns.Host) bool {
			_, err := os.Stat(h.Path(h.WorkDir() + "/repositories/volumes/shop/shop_data/kopia.repository.f"))
			return err == nil
		})
		if i < 0 {
			t.Fatal("no agent has the repository")
		}

		s.Logf("the agent with the repository gets a new ID")
		keeper := s.Agents[i]
		idOf := func() string {
			for _, a := range s.Get(master.Call_GET_AGENTS).GetGetAgents().GetAgents() {
				if a.GetActive() && a.GetAgentInfo().GetHostname() == keeper.Name {
					return a.GetAgentInfo().GetId().GetValue()
				}
			}
			return ""
		}
		before := idOf()
		keeper.Daemon.Signal(syscall.SIGKILL)
		keeper.Daemon.Wait()
		keeper.Sh("rm -r " + keeper.WorkDir() + "/meta")
		keeper.Start()
		s.Until("it is back", func() bool { return !slices.Contains([]string{"", before}, idOf()) })
		s.await(verify)

		s.Logf("new snapshots go to a bucket")
		admin.Succeeds(fmt.Sprintf("echo %s | mezzo admin repository set s3://%s/c1 --endpoint=%s --access-key=%s",
			s3.SecretKey, s3.Bucket, server.Endpoint, s3.AccessKey))
		s.member.Succeeds(take, "s3://snapshots/c1")
		if _, err := os.Stat(filepath.Join(server.Dir, "c1/volumes/shop/shop_data/kopia.repository")); err != nil {
			t.Error(err)
		}

		s.Logf("the cluster gets another key, and uses its agents again")
		admin.Succeeds("echo " + strings.Repeat("5a", repository.KeyBytes) + " | mezzo admin repository key --import && mezzo admin repository unset")
		s.member.Succeeds(take, "is in h")
		s.member.Succeeds(verify)
		s.Logf("%s", s.member.Succeeds("mezzo volumes snapshots shop_data", "s3://snapshots/c1", keeper.Name))
		c.keepsRows("the snapshots")

		s.member.Succeeds("mezzo volumes snapshots rm shop_data --all")
		s.Until("the bucket is empty", func() bool {
			left, _ := filepath.Glob(filepath.Join(server.Dir, "c1/volumes/shop/shop_data/*"))
			return len(left) == 0
		})
	})
}
