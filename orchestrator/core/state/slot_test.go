package state

import (
	"fmt"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/sizing"
)

func TestRetiredSlotStaysRetired(t *testing.T) {
	x := newTeam(t)
	s := x.up("s")
	task := x.run(s, "a")
	task.Kill()
	task.Slot.SetWant(s.Fill(s.Current))
	x.after(func() { s.StartOver(s.Current.Spec) })
	x.expect("wants an offer", task.Slot.Wants(), false)
	x.expect("the next leader uses it", x.reload().Service("p", "s").HasActiveSlot(), false)
}

func TestLoadKeepsTheOrder(t *testing.T) {
	x := newTeam(t)
	s := x.up("s", job)
	for range 10 { // As a key, 10 comes before 2.
		x.run(s, "a")
		s.AddRun(time.Time{})
	}
	s = x.reload().Service("p", "s")
	x.expect("the last slot and run", []uint64{s.Slots[9].ID, s.LastRun().Number}, "[10 10]")
}

func TestEndOfAPull(t *testing.T) {
	x := newTeam(t)
	s := x.up("s")
	sl := s.AddSlot(1, "")
	pull := func(kind WantKind) {
		sl.Pull = &Pull{Slot: sl, Version: s.Current, Ended: func(*Task, onexit.Cause, string) {}}
		sl.Pull.Launch(s.Current, x.Cluster.EnsureNode("a", "a"))
		sl.SetWant(Want{Kind: kind, Version: s.Current})
	}
	pull(WantPull)
	x.expect("its end frees room", x.after(func() { sl.Pull.End(v1.TaskState_TASK_FINISHED, "", onexit.Succeeded, "") }).Revive, true)
	for _, kind := range []WantKind{WantPull, WantFill} {
		pull(kind)
		o := x.after(x.Subscribe)
		x.expect("a new subscription kills it, and starts afresh", []any{len(o.Kill), o.reconciled, o.Revive}, "[1 [s] true]")
		x.expect("the slot still waits", sl.Wants(), kind == WantFill)
	}
	pull(WantPull)
	x.expect("kills when the slot is retired", len(x.after(sl.Retire).Kill), 1)
}

func TestWaitForAnOffer(t *testing.T) {
	x := newTeam(t)
	s := x.up("s")
	old := x.run(s, "a")
	sl := old.Slot
	sl.SetWant(Want{Kind: WantSurge, Version: s.Current, Old: old})
	s.PassUpOffers(time.Minute)
	x.expect("patience ends in", x.flush().Wake.Sub(x.Now), time.Minute)
	x.pass(time.Minute)
	s.PassUpOffers(time.Minute)
	s.ExpirePatience()
	x.expect("a further offer extends it", s.Patient(), false)
	sl.SetWant(s.Fill(s.Current))
	x.expect("the wait begins anew when the old task ends", s.Patient() && !sl.Unplaced(), true)
	sl.SetWant(s.Fill(s.AddPlaceholder("hash", 5, specOf())))
	x.expect("a placeholder is launched", sl.Wants(), false)
}

func TestLostCompletionHoldsUpNoOther(t *testing.T) {
	x := newTeam(t)
	s := x.up("s", replicas(2), job, once)
	lost, other := lose(x.run(s, "a")), s.AddSlot(2, "")
	s.Binders, lost.Slot.Run, other.Run = []*Task{lost}, 1, 1
	x.expect("in its own run", other.Twin() != nil, false)
	lost.Slot.Retire()
	other.Run = 2
	x.expect("in the next run", other.Twin() != nil, true)
}

func TestRollbackRepeatsNoCommand(t *testing.T) {
	x := newTeam(t)
	s := x.up("s", noRestart)
	task, first := x.run(s, "a"), s.Current
	s.AddSlot(2, "").Retire()
	task.Remember(api.GaveUp)
	x.expect("while it runs again", task.Slot.EarlierEnd(first, false), "")
	task.Stop("an update")
	x.expect("after an update has stopped it", task.Slot.EarlierEnd(first, false), api.GaveUp)
	x.expect("an automatic rollback starts nothing", s.HasRun(first, false), true)
	x.expect("that of a user starts nothing", s.HasRun(first, true), false)
	for i := range 2 * KeptVersions {
		task.SetVersion(x.up("s", noRestart, image(fmt.Sprint(i))).Current)
		task.Remember(api.Succeeded)
	}
	x.expect("remembered commands", len(task.Slot.Ran), KeptVersions)
}

func TestSizes(t *testing.T) {
	x := newTeam(t)
	s := x.up("s", func(s *spec.Service) { s.Task.Size = spec.Size{DiskMB: 7, Scalars: map[string]int64{"gpus": 2}} })
	small, medium, large := sizing.Size{CPUMilli: 1000, MemMB: 1000}, sizing.Size{CPUMilli: 2000, MemMB: 2000}, sizing.Size{CPUMilli: 3000, MemMB: 3000}
	task := s.AddSlot(1, "").AddTask(TaskRecord{Size: small}, s.Current, x.Cluster.EnsureNode("a", "a"))
	x.expect("disk and GPUs", []float64{task.Needs.Get("disk").Float(), task.Needs.Get("gpus").Float()}, "[7 2]")
	x.expect("without room, the next task gets", task.Slot.LeastSize(s.Current, large), small)
	task.SetSize(medium)
	x.expect("and after a resize", task.Slot.LeastSize(s.Current, large), medium)
	for _, asked := range []spec.Size{{CPUMilli: 500}, {MemMB: 500}} {
		x.expect("it has another size", task.HasSizeOf(x.up("s", func(s *spec.Service) { s.Task.Size = asked }).Current), false)
		x.expect("half a size is automatic", ShowSize(small, &asked).Automatic, true)
	}
	task.Resize, x.Cluster.Growing[task] = &Resize{To: large}, true
	task.Forget()
	x.AskForOffers(false)
	x.expect("an ended task needs no offer to grow", x.flush().Suppress, true)
}
