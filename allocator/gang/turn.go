package gang

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"mezzo/internal/sorted"
)

// Holds are idle, and a gang may wait for a task that never ends, or never use its offers. So turns are limited:
//
//   - A turn expires after firstTurn. The gang's next one is twice as long, so that some turn eventually outlasts the tasks in its way.
//   - After any turn the account cools down: cooldownFactor times as long as the turn has kept the whole cluster idle. Half of the
//     cluster for two minutes costs three minutes. One account thus wastes at most a quarter of the cluster.
//   - A gang whose turn has expired goes behind all others, for as long as that turn lasted.
const (
	firstTurn      = 5 * time.Minute
	cooldownFactor = 3
	// MaxBackfill is the longest time limit of a backfill task. A turn does not expire while it waits only for such tasks.
	MaxBackfill = 5 * time.Minute
	// AnswerTime is how long a framework has to answer the offers for a gang, or an offer that a gang waits for. A
	// gang's offers count as idle for that long, even if the framework accepts them at once.
	AnswerTime = 10 * time.Second
)

// turn is the time in which one gang gathers.
type turn[C comparable] struct {
	gang  *Waiter[C]
	until time.Time
	// idle is the time for which the holds have kept the whole cluster idle, up to the time measured.
	idle     time.Duration
	measured time.Time
	// due is set if only the backfill offers and tasks are in the gang's way.
	due bool
}

// HasTurn reports whether w gathers.
func (q *Queue[C]) HasTurn(w *Waiter[C]) bool { return q.turn != nil && q.turn.gang == w }

// Due reports whether a gang waits only for the backfill offers and tasks. No new backfill offers are made then.
func (q *Queue[C]) Due() bool { return q.turn != nil && q.turn.due }

// SetReady records for how many ranks the gang with the turn has room, once the backfill has ended.
func (q *Queue[C]) SetReady(ranks int) {
	w := q.turn.gang
	q.turn.due = ranks == w.Count
	w.SetStatus(Gathering, "it has room for %d of its %d ranks, and waits for tasks to end", ranks, w.Count)
}

// Yield frees the holds until the next cycle. The caller uses it before a change that held resources must not block, such as a new quota.
func (q *Queue[C]) Yield(now time.Time) {
	if q.turn != nil {
		q.charge(now, q.free(false /* turnEnds */))
	}
}

// charge adds a share of the cluster, which was idle since the last charge, to the cost of the turn.
func (q *Queue[C]) charge(now time.Time, share float64) {
	q.turn.idle += time.Duration(share * float64(now.Sub(q.turn.measured)))
	q.turn.measured = now
}

// EndTurn ends the turn of w, if w has it, and starts its account's cooldown.
func (q *Queue[C]) EndTurn(now time.Time, w *Waiter[C]) {
	if q.HasTurn(w) {
		q.charge(now, q.free(true /* turnEnds */))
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

// Expire ends the turn and the cooldowns whose time is over.
func (q *Queue[C]) Expire(now time.Time) {
	if t := q.turn; t != nil && !now.Before(t.until) && (!t.due || now.Sub(t.until) > 2*MaxBackfill) {
		t.gang.behindUntil, t.gang.patience = now.Add(t.gang.patience), 2*t.gang.patience
		q.EndTurn(now, t.gang)
	}
	maps.DeleteFunc(q.cooldowns, func(_ string, until time.Time) bool { return now.Sub(until) > firstTurn })
}

// Claim gives the turn to w, which fits, or sets the status that says why not. isOutranked reports whether a framework with a smaller
// share wants the same resources.
func (q *Queue[C]) Claim(now time.Time, w *Waiter[C], isOutranked func() bool) {
	switch t := q.turn; {
	case q.HasTurn(w):
	case now.Before(q.cooldowns[w.account]):
		w.SetStatus(Queued, "its account has just had a turn to gather resources")
	case t != nil && (!t.gang.isBehind(now) || w.isBehind(now)):
		w.SetStatus(Queued, "another gang has the turn to gather resources")
	case !q.isOverdue(now, w) && isOutranked():
		w.SetStatus(Queued, "frameworks with smaller shares are served first")
	default:
		if t != nil {
			q.EndTurn(now, t.gang)
		}
		q.turn = &turn[C]{gang: w, measured: now, until: now.Add(max(0, w.behindUntil.Sub(now)) + w.patience)}
	}
}

// Sort renews Order. The gangs of one client keep their order, except for those that are behind. clientOf returns zero if a gang's
// framework has left its role, and Sort then withdraws the gang. compare orders clients by their shares.
func (q *Queue[C]) Sort(now time.Time, clientOf func(*Waiter[C]) C, compare func(c, d C) int) {
	q.order = q.order[:0]
	var none C
	since := map[C]time.Time{} // of the clients that have an overdue gang
	for _, id := range sorted.Keys(q.lists) {
		for _, w := range q.lists[id] {
			if w.Client = clientOf(w); w.Client == none {
				w.Done = true
				q.EndTurn(now, w)
			} else if !w.Done {
				q.order = append(q.order, w)
				if at, ok := since[w.Client]; q.isOverdue(now, w) && (!ok || w.since.Before(at)) {
					since[w.Client] = w.since
				}
			}
		}
	}
	const gathering, overdue, ordinary, behind = 0, 1, 2, 3
	class := func(w *Waiter[C]) int {
		switch _, isOverdue := since[w.Client]; {
		case w.isBehind(now):
			return behind
		case q.HasTurn(w):
			return gathering
		case isOverdue:
			return overdue
		}
		return ordinary
	}
	slices.SortStableFunc(q.order, func(v, w *Waiter[C]) int {
		if class(v) != ordinary || class(w) != ordinary {
			return cmp.Or(class(v)-class(w), since[v.Client].Compare(since[w.Client]))
		}
		return cmp.Or(compare(v.Client, w.Client), q.cooldowns[v.account].Compare(q.cooldowns[w.account]))
	})
}

// isOverdue reports whether a gang, and its account, have waited so long for a turn that shares no longer matter.
func (q *Queue[C]) isOverdue(now time.Time, w *Waiter[C]) bool {
	return now.Sub(w.since) >= firstTurn && now.Sub(q.cooldowns[w.account]) >= firstTurn
}

func (w *Waiter[C]) isBehind(now time.Time) bool { return now.Before(w.behindUntil) }
