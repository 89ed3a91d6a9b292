package core

import "time"

// A ready task does not prove that its replica is healthy: a program that crashes after two seconds is ready for
// two seconds each time. So a crash puts the replica on probation, which ends when a task has been ready for twice
// as long as the one that crashed. Probation changes only what users see. The task gets traffic as soon as it is ready.
//
//	tasks run for 20 s, 20 s, 20 s, …     probation 40 s, which never ends: "failing" from the second crash on
//	tasks run for 1 s, 1 s, and on        probation 5 s (Update.Monitor): "healthy" 5 s after the third start

// beginProbation records that t has crashed.
func (sl *slot) beginProbation(t *task) {
	var life time.Duration
	if !t.Running.IsZero() && t.Ended.Sub(t.Running) < goodRun {
		life = t.Ended.Sub(t.Running)
	}
	if sl.Probation == 0 {
		sl.Crashes = 0
	}
	sl.Crashes++
	sl.Probation = min(max(2*life, sl.service.current.spec.Update.Monitor.D()), goodRun)
}

// endProbation ends the slot's probation if its keeper has been ready for long enough.
func (sl *slot) endProbation(keeper *task) {
	if sl.Probation > 0 && keeper.available() && sl.service.reached(keeper.Ready.Add(sl.Probation)) {
		sl.Probation = 0
		sl.save()
	}
}

func (sl *slot) onProbation() bool { return sl.Probation > 0 && sl.Done == "" && !sl.Retired }

// inCrashLoop reports whether the replica has crashed again during its probation, or waits out the back-off after
// a task that crashed at its start.
func (sl *slot) inCrashLoop() bool {
	return sl.onProbation() && (sl.Crashes > 1 || sl.failing(sl.service.core.now) && !sl.Last.Proven)
}

// probationText explains why a service whose tasks are all ready is not healthy yet.
func (s status) probationText() string {
	return s.lastFailure() + "; the next one runs, and must stay up for a while"
}
