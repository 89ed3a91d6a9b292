package faults

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

func hosts(list ...*netns.Host) []*netns.Host { return list }

// awaitReplicas waits until each master is a voter without a problem, so that the next fault leaves a majority.
func (w *workload) awaitReplicas() {
	w.t.Helper()
	var status string
	defer func() {
		if w.t.Failed() {
			w.t.Log(status)
		}
	}()
	w.Until("all replicas of the log are well", func() bool {
		m := w.Leader()
		p := m.Spawn("env", "MEZZO_IDENTITY="+m.WorkDir()+"/identity", native.Binary(w.t), "admin", "replog", "status", "--master="+w.MasterList)
		code := p.Wait()
		status = p.Output()
		return code == 0 && netns.ThreeVoters(status)
	})
}

func leaderIsKilled(w *workload) {
	m := w.Leader()
	m.Kill()
	w.recovers("the leader is killed")
	m.Start()
}

func leaderLosesPower(w *workload) {
	m := w.Leader()
	m.PowerOff()
	w.recovers("the leader loses power")
	m.Boot()
	m.Start()
	w.awaitReplicas()
}

func leaderIsIsolated(w *workload) {
	w.Isolate(w.Leader())
	w.recovers("the leader is cut off")
	w.Heal()
}

func leaderFreezes(w *workload) {
	m := w.Leader()
	m.Freeze()
	w.recovers("the leader freezes")
	m.Thaw()
}

// leaderIsPartlyCutOff cuts links among the masters only. Agents and clients reach them all.
func leaderIsPartlyCutOff(w *workload) {
	for _, p := range []struct {
		name string
		cut  func(leader, followers []*netns.Host)
	}{
		{"the leader is cut off from the other masters", w.Cut},
		{"the leader can't send to the other masters", w.Drop},
		{"the leader can't hear the other masters", func(leader, followers []*netns.Host) { w.Drop(followers, leader) }},
		{"the leader is cut off from one master", func(leader, followers []*netns.Host) { w.Cut(leader, followers[:1]) }},
	} {
		m := w.Leader()
		p.cut(hosts(m), netns.Without(w.Masters, m))
		w.recovers(p.name)
		w.Heal()
		w.awaitReplicas()
	}
}

// mastersAreSplit lasts so long that TCP's retransmissions and all back-offs have grown.
func mastersAreSplit(w *workload) {
	w.Cut(w.Masters, w.Masters)
	lasts(time.Minute)
	w.Heal()
	w.recovers("a split of all masters heals after 60 s")
}

func blackHoleAmongMasters(w *workload) {
	w.BlackHole(w.Masters, w.Masters)
	w.recovers("connections among masters fall silent")
	w.Heal()
	w.awaitReplicas()
}

func blackHolesToLeader(w *workload) {
	w.BlackHole(hosts(w.Leader()), append(hosts(w.Client), w.Agents...))
	w.recovers("connections of agents and clients fall silent")
	w.Heal()
}

func packetsAreLost(w *workload) {
	w.Lose(10)
	lasts(30 * time.Second)
	w.Heal()
	w.recovers("30 s with 10 % packet loss end")
}

func allMastersFreeze(w *workload) {
	for _, m := range w.Masters {
		m.Freeze()
	}
	lasts(time.Minute)
	for _, m := range w.Masters {
		m.Thaw()
	}
	w.recovers("all masters continue after 60 s")
}

func allHostsLosePower(w *workload) {
	w.endsTasks = true
	machines := slices.Concat(w.Masters, w.Agents)
	w.Cut(machines, machines) // so that no host outlives another, as far as they can tell
	for _, h := range machines {
		h.PowerOff()
	}
	w.Heal()
	for _, h := range machines {
		h.Boot()
		h.Start()
	}
	w.recovers("all hosts start after a loss of power")
}

// mastersDisksAreFull also uses up the space that the logs have set aside, with large variables.
func mastersDisksAreFull(w *workload) {
	for _, m := range w.Masters {
		m.FillDisk()
	}
	round := 0
	w.Until("a write fails", func() bool {
		ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
		defer cancel()
		round++
		v, err := w.state.Fetch(ctx, fmt.Sprint("test/large", round))
		if err == nil {
			_, _, err = w.state.Store(ctx, v.Mutate(make([]byte, 1<<20)))
		}
		return err != nil
	})
	for _, m := range w.Masters {
		m.FreeDisk()
	}
	w.recovers("the full disks of all masters have room again")
}

// mastersAreWiped gives each master in turn an empty disk, so that no original copy of the log remains.
func mastersAreWiped(w *workload) {
	for _, m := range w.Masters {
		m.Kill()
		m.Run("rm", "-r", m.WorkDir())
		m.Start(w.MasterArgs...)
		w.awaitReplicas()
	}
}

// onlyCopyIsDamaged returns a story in which two masters have the newest entries. One of them stays
// down, while the other returns with a damaged log and meets the third. These two must not forget
// the entries. damage gets the used part of the log's last segment.
func onlyCopyIsDamaged(damage func([]byte)) func(*workload) {
	return func(w *workload) {
		w.awaitReplicas()
		intact := w.Leader()
		followers := netns.Without(w.Masters, intact)
		damaged, behind := followers[0], followers[1]
		behind.Kill()
		for range 20 {
			now := time.Now()
			w.Until("the counter is stored", func() bool { return w.storedSince(now) })
		}
		intact.Kill()
		damaged.Kill()

		segments, err := filepath.Glob(damaged.Path(damaged.WorkDir() + "/log/*.seg"))
		check(w.t, err)
		last := slices.Max(segments)
		data, err := os.ReadFile(last)
		check(w.t, err)
		damage(bytes.TrimRight(data, "\x00"))
		check(w.t, os.WriteFile(last, data, 0o600))

		behind.Start()
		damaged.Start()
		lasts(15 * time.Second)
		intact.Start()
		w.recovers("the only master with an intact log returns")
		w.awaitReplicas()
	}
}

func flipLastBit(log []byte) { log[len(log)-1] ^= 4 }

func zeroTail(log []byte) { clear(log[len(log)-1000:]) }
