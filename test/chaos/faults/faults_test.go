package faults

import (
	"flag"
	"fmt"
	"testing"

	"mezzo/test/harness/netns"
)

var (
	all   = flag.Bool("all", false, "run all faults, not only the short selection")
	seeds = flag.Uint64("seeds", 0, "number of random mixes of faults")
	first = flag.Uint64("first", 1, "seed of the first mix")
)

// fault is a story that befalls a cluster. It ends with all hosts running and connected.
type fault struct {
	name    string
	story   func(*workload)
	options netns.Options
}

var (
	smallDisks = netns.Options{DiskMiB: 300}
	// impatient masters give up on an agent after 15 s instead of 75 s.
	impatient = netns.Options{MasterFlags: []string{"--agent_ping_timeout=3secs"}}
)

// selection runs in `make test-all`.
var selection = []fault{
	{name: "silent_masters", story: func(w *workload) {
		standbyIsUsed(w)
		leaderLosesPower(w)
		blackHoleAmongMasters(w)
		leaderFreezes(w)
	}},
	{name: "all_hosts_lose_power", story: allHostsLosePower},
}

// rest runs only in `make faults`.
var rest = []fault{
	{name: "leader_is_killed", story: leaderIsKilled},
	{name: "standby_is_silent", story: standbyIsSilent},
	{name: "leader_is_isolated", story: leaderIsIsolated},
	{name: "leader_is_partly_cut_off", story: leaderIsPartlyCutOff},
	{name: "masters_are_split", story: mastersAreSplit},
	{name: "masters_freeze", story: allMastersFreeze},
	{name: "masters_disks_are_full", story: mastersDisksAreFull, options: smallDisks},
	{name: "masters_are_wiped", story: mastersAreWiped},
	{name: "log_bit_is_flipped", story: onlyCopyIsDamaged(flipLastBit)},
	{name: "log_tail_is_zeroed", story: onlyCopyIsDamaged(zeroTail)},
	{name: "black_holes_to_leader", story: blackHolesToLeader},
	{name: "packets_are_lost", story: packetsAreLost},
	{name: "agents_are_cut_off", story: agentsAreCutOff, options: impatient},
	{name: "agent_freezes", story: agentFreezes, options: impatient},
	{name: "agent_moves", story: agentMoves},
	{name: "agent_is_maintained", story: agentIsMaintained},
	{name: "agent_is_cloned", story: agentIsCloned, options: impatient},
	{name: "agent_disk_is_full", story: agentDiskIsFull, options: smallDisks},
	{name: "task_fills_disk", story: taskFillsDisk, options: smallDisks},
	{name: "containerd_freezes", story: containerdFreezes},
	{name: "containerd_is_killed", story: containerdIsKilled},
	{name: "first_master_is_silent", story: firstMasterIsSilent},
	{name: "commands_lose_leader", story: commandsLoseLeader},
	{name: "run_loses_agent", story: runLosesAgent, options: netns.Options{Agents: 1}},
	{name: "runs_meet_pauses", story: runsMeetPauses},
	{name: "run_loses_launch", story: runLosesLaunch},
	{name: "run_dies_with_leader", story: runDiesWithLeader},
}

// TestFaults tells each story to a new cluster under load, and then checks the cluster's promises.
func TestFaults(t *testing.T) {
	faults := selection
	if *all {
		faults = append(faults, rest...)
	}
	for seed := *first; seed < *first+*seeds; seed++ {
		faults = append(faults, fault{name: fmt.Sprint("mix_", seed), story: mix(seed)})
	}
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			netns.Run(t, func(n *netns.Network) {
				w := startWorkload(t, netns.StartCluster(n, f.options))
				f.story(w)
				w.finish()
			})
		})
	}
}
