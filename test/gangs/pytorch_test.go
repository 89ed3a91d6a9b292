package gangs

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"testing"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/netns"
)

// TestPyTorch lets two teams train with torchrun on a cluster that has room for one of them. A machine of the first loses power
// halfway. Its training must go on from the checkpoint, and both must arrive at the right weight.
func TestPyTorch(t *testing.T) {
	testenv.Long(t)
	image := apps.Image(t, apps.PyTorch)
	script, err := filepath.Abs("testdata/train.py")
	if err != nil {
		t.Fatal(err)
	}
	netns.Run(t, func(n *netns.Network) {
		n.UseRealDisks("ext4") // the image would take too much memory
		s := startSite(t, n, netns.Options{Masters: 1, DiskMiB: 16 << 10})
		s.patience *= 4 // Each agent unpacks a gigabyte.
		red, blue := s.addTeam("red"), s.addTeam("blue")
		train := func(member netns.Shell, slope int) string {
			return submit(member, "--name=train --gang=2 --retries=2 --cpus=2 --mem=1GiB -v /mnt/%s:/data --bundle %s:/train.py "+
				"%s torchrun /train.py %d", member.Name, script, image, slope)
		}
		first := train(red, 3)
		s.await(red, "mezzo logs "+first+".0", "halfway")
		second := train(blue, 5)
		s.await(blue, "mezzo queue", "room for all ranks: ")
		hosts := s.running("train.py 3")
		if early := s.running("train.py 5"); len(hosts) != 2 || len(early) > 0 {
			t.Fatalf("the first gang runs on %v, and the second on %v; want two agents, and none", hosts, early)
		}

		s.Logf("%s loses power", hosts[0])
		hosts[0].PowerOff()
		s.Client.Run("touch", s.dir+"/red/go", s.dir+"/blue/go")
		for i, id := range []string{first, second} {
			member, slope := []netns.Shell{red, blue}[i], []float64{3, 5}[i]
			s.await(member, "mezzo logs "+id+".0", "weight")
			s.Logf("%s", member.Succeeds("mezzo queue wait "+id, "FINISHED"))
			// The samples are 1 and 2. So the mean gradient is 5*(w-slope), and each of 20 steps removes 5 % of the error.
			want := fmt.Sprintf("weight %.9f", slope*(1-math.Pow(0.95, 20)))
			for rank := range 2 {
				member.Succeeds(fmt.Sprintf("mezzo logs %s.%d", id, rank), want, []string{"begins at step 10", "begins at step 0"}[i])
			}
		}
		if left := slices.Concat(s.running("train.py 3"), s.running("train.py 5")); len(left) > 0 {
			t.Errorf("ranks still run on %v", left)
		}
	})
}
