package gang

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/internal/sorted"
)

// Holds are idle, and a gang may wait for a task that never ends, or never use its offers. So it must make progress, and pay:
//
//   - A gang stalls if its shortfall has not shrunk by minProgress within its patience, which is Patience at first. It then yields: roles
//     below their fair share get what it holds, and another gang may take its turn.
//   - It tries again, with twice the patience, once it would fit beside the tasks that are older than the stall, except backfill.
//     So its patience outlasts tasks that do end, and does not grow behind one that never ends.
//   - A turn ends when it has kept the whole cluster idle for turnFactor times the patience. The gang then stalls too. While it
//     yields, the first patience applies: a patience that doubles at each stall would always stay ahead of the idle time.
//   - After any turn the account cools down: cooldownFactor times as long as the turn has kept the whole cluster idle. Half of the
//     cluster for two minutes costs three minutes. One account thus wastes at most a quarter of the cluster.
const (
	Patience                   = time.Minute
	minProgress                = 0.05 // of all that the gang needs
	turnFactor, cooldownFactor = 4, 3
	overdueAfter               = 5 * time.Minute
	// MaxBackfill is the longest time limit of a backfill task. A gang that waits only for such tasks has that much more patience.
	MaxBackfill = 5 * time.Minute
	// AnswerTime is how long a framework has to answer the offers for a gang, or an offer that a gang waits for. A
	// gang's offers count as idle for that long, even if the framework accepts them at once.
	AnswerTime = 10 * time.Second
)

// turn is the time in which one gang gathers.
type turn[C comparable] struct {
	gang *Waiter[C]
	// idle is the time for which the holds have kept the whole cluster idle, up to the time measured.
	idle     time.Duration
	measured time.Time
	// shortfall is the fraction of its needs that the gang lacked at its last progress.
	shortfall  float64
	progressed time.Time
	due        bool // only backfill is in the gang's way
}

// HasTurn reports whether w gathers.
func (q *Queue[C]) HasTurn(w *Waiter[C]) bool { return q.turn != nil && q.turn.gang == w }

// Due reports whether a gang waits only for backfill. No further backfill is admitted then.
func (q *Queue[C]) Due() bool { return q.turn != nil && q.turn.due }

// Observe records the state of the gang with the turn: for how many ranks it has room once the backfill has ended, and which
// fraction of its needs it lacks. The gang may stall, and its turn may end.
func (q *Queue[C]) Observe(now time.Time, ranks int, shortfall float64) {
	t, w := q.turn, q.turn.gang
	if t.progressed.IsZero() || shortfall <= t.shortfall-minProgress {
		t.shortfall, t.progressed = shortfall, now
	}
	w.SetStatus(Gathering, "it has capacity for %d of its %d ranks, and waits for tasks to end", ranks, w.Count)
	var extra time.Duration
	if t.due = ranks == w.Count; t.due {
		extra = MaxBackfill + Patience
	}
	spent := t.idle >= turnFactor*w.patience+extra || w.Yields && t.idle >= turnFactor*Patience+extra
	if !w.Yields && (spent || now.Sub(t.progressed) >= w.patience+extra) {
		w.Yields, w.Stalled = true, now
	}
	if spent {
		q.EndTurn(now, w)
	}
}

// Retry ends the yielding of w, which fits beside the tasks that are older than its stall.
func (q *Queue[C]) Retry(now time.Time, w *Waiter[C]) {
	if w.Yields && now.Sub(w.Stalled) >= AnswerTime {
		w.Yields, w.patience = false, 2*w.patience
		if q.HasTurn(w) {
			q.turn.progressed = time.Time{}
		}
	}
}

// YieldsTo reports whether the holds yield to a client below its fair share, given the time of its last launch. A grown patience applies
// only to those that have launched since the last stall.
func (q *Queue[C]) YieldsTo(now, launched time.Time) bool {
	t := q.turn
	return t != nil && (t.gang.Yields || now.Sub(t.progressed) >= Patience && launched.Before(t.gang.Stalled))
}

// Release frees the holds until the next cycle. The caller uses it before a change that they must not block, such as a new quota.
func (q *Queue[C]) Release(now time.Time) { q.release(now, false /* turnEnds */) }

// release frees the holds, and adds their idle time to the cost of the turn.
func (q *Queue[C]) release(now time.Time, turnEnds bool) {
	if t := q.turn; t != nil {
		t.idle += time.Duration(q.free(turnEnds) * float64(now.Sub(t.measured)))
		t.measured = now
	}
}

// EndTurn ends the turn of w, if w has it, and starts its account's cooldown.
func (q *Queue[C]) EndTurn(now time.Time, w *Waiter[C]) {
	if q.HasTurn(w) {
		q.release(now, true /* turnEnds */)
		q.cooldowns[w.account] = now.Add(cooldownFactor * q.turn.idle)
		q.turn = nil
		for _, sibling := range q.lists[w.Framework] {
			sibling.since = now
		}
	}
}

// Complete ends the turn, because its gang has got offers for a share of the cluster.
func (q *Queue[C]) Complete(now time.Time, share float64) {
	q.turn.idle += time.Duration(share * float64(AnswerTime))
	q.EndTurn(now, q.turn.gang)
}

// Claim gives the turn to w, which fits, or sets the status that says why not. isOutranked reports whether a framework with a smaller
// share wants the same resources.
func (q *Queue[C]) Claim(now time.Time, w *Waiter[C], isOutranked func() bool) {
	switch t := q.turn; {
	case q.HasTurn(w):
	case w.Yields:
		w.SetStatus(Queued, "the tasks that block it have not ended for a while, so no capacity is held for it until they do")
	case now.Before(q.cooldowns[w.account]):
		w.SetStatus(Queued, "capacity was held for its account a moment ago, so it waits for its next turn")
	case t != nil && (!t.gang.Yields || now.Sub(t.gang.Stalled) < AnswerTime): // Those that it yields to come first.
		w.SetStatus(Queued, "capacity is being held for another gang first")
	case !q.isOverdue(now, w) && isOutranked():
		w.SetStatus(Queued, "frameworks with smaller shares are served first")
	case t != nil:
		q.EndTurn(now, t.gang)
		q.Claim(now, w, isOutranked) // The cooldown may be that of its own account.
	default:
		q.turn = &turn[C]{gang: w, measured: now}
	}
}

// Sort renews Order. The gangs of one client keep their order. clientOf returns zero if a gang's framework has left its role, and Sort
// then withdraws the gang. compare orders clients by their shares.
func (q *Queue[C]) Sort(now time.Time, clientOf func(*Waiter[C]) C, compare func(c, d C) int) {
	maps.DeleteFunc(q.cooldowns, func(_ string, until time.Time) bool { return now.Sub(until) > overdueAfter })
	q.order = q.order[:0]
	var none C
	overdue := map[C]time.Duration{} // how long the oldest overdue gang of a client has waited
	for _, id := range sorted.Keys(q.lists) {
		for _, w := range q.lists[id] {
			if w.Client = clientOf(w); w.Client == none {
				w.Done = true
				q.EndTurn(now, w)
			} else if !w.Done {
				q.order = append(q.order, w)
				if q.isOverdue(now, w) {
					overdue[w.Client] = max(overdue[w.Client], now.Sub(w.since))
				}
			}
		}
	}
	slices.SortStableFunc(q.order, func(v, w *Waiter[C]) int {
		switch {
		case q.HasTurn(v):
			return -1
		case q.HasTurn(w):
			return 1
		}
		return cmp.Or(cmp.Compare(overdue[w.Client], overdue[v.Client]), compare(v.Client, w.Client),
			q.cooldowns[v.account].Compare(q.cooldowns[w.account]))
	})
}

// isOverdue reports whether a gang, and its account, have waited so long for a turn that shares no longer matter.
func (q *Queue[C]) isOverdue(now time.Time, w *Waiter[C]) bool {
	return !w.Yields && now.Sub(w.since) >= overdueAfter && now.Sub(q.cooldowns[w.account]) >= overdueAfter
}
