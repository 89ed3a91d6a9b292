package soak

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/v1/master"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

var (
	duration    = flag.Duration("duration", 0, "how long TestSoak runs at least; 0 skips it")
	older       = flag.String("release", "", "path of the mezzo on which the cluster begins, as test/last-release.sh prints it")
	only        = flag.String("only", "", "run only these actions and faults, with commas; upgrade and leaks name those parts")
	rate        = flag.Float64("rate", 40, "operations per minute while a round of the search for leaks is busy")
	seed        = flag.Uint64("seed", 1, "decides on actions and faults; the cluster's own timing differs from run to run")
	samplesPath = flag.String("samples", os.DevNull, "file for all samples, as values separated by tabs")
)

// diskMiB is the size of each disk. It has room for Spark's image.
const diskMiB = 16 << 10

// lent is what each agent lends on top of its unreserved capacity, so that no owner needs what the borrowers have.
const lent = "cpus{REV}:20;mem{REV}:1024"

// completed is how many frameworks the masters remember, and how many tasks of each.
const completed = 10

// machines makes all that daemons remember of ended tasks reach its limit during the warm-up of the search for leaks.
var machines = netns.Options{
	Combined:    true,
	DiskMiB:     diskMiB,
	Resources:   "cpus:8;mem:16384;disk:10000;" + lent,
	MasterFlags: []string{fmt.Sprint("--max_completed_frameworks=", completed), fmt.Sprint("--max_completed_tasks_per_framework=", completed)},
	AgentFlags: []string{"--max_completed_frameworks=5", "--max_completed_executors_per_framework=5", "--gc_delay=1mins",
		"--disk_watch_interval=15secs", "--history_max_age=2mins", "--max_log_size=32KB", "--max_log_files=2",
		"--container_disk_watch_interval=5secs"},
}

// TestSoak is the run that the package comment describes.
func TestSoak(t *testing.T) {
	if *duration == 0 {
		t.Skip("takes an hour: run `make soak`")
	}
	if *rate <= 0 {
		t.Fatal("the rate must be above 0")
	}
	names, known := strings.FieldsFunc(*only, func(r rune) bool { return r == ',' }), append(kinds(), "upgrade", "leaks")
	for _, name := range names {
		if !slices.Contains(known, name) {
			t.Fatalf("there is no %q; choose from %s", name, strings.Join(known, ","))
		}
	}
	wants := func(name string) bool { return len(names) == 0 || slices.Contains(names, name) }
	if wants("upgrade") && *older == "" {
		t.Fatal("the upgrade needs -release: run `make soak`")
	}
	testenv.NeedProgram(t, "pebble")
	if *only != "leaks" {
		testenv.NeedProgram(t, "etcd", "etcdctl")
		apps.Image(t, apps.Postgres)
	}
	if wants(spark.name) {
		apps.Image(t, apps.Spark4)
	}
	netns.Run(t, func(n *netns.Network) {
		newer, half := n.Binary, time.Now().Add(*duration/2)
		outside, options := startInternet(t, n), machines
		options.MasterFlags = slices.Concat(options.MasterFlags, outside.acme.Flags())
		if wants("upgrade") {
			n.Binary = *older
		}
		n.UseRealDisks("ext4") // the images would take too much memory
		c := netns.StartCluster(n, options)
		outside.pointTo(c.Agents)
		if *only != "leaks" {
			live(t, c, outside, newer, newPlanner(*seed, names), half)
		}
		if wants("leaks") {
			lookForLeaks(t, c, outside, *duration/4)
		}
		n.Logf("browsers have seen %d certificates, from %d orders", outside.certificates(), outside.acme.Orders())
	})
}

// term returns the ID of the leader, which is new in each term.
func term(c *netns.Cluster) string {
	return c.Get(master.Call_GET_MASTER).GetGetMaster().GetMasterInfo().GetId()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
