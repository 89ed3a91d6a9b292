package replog

import (
	"log/slog"
	"time"

	"mezzo/replog/wal"
)

// What the operator reads about a damaged end of the log, in the process's log and in Status.
const (
	// DoubtProblem describes a replica with paxos.State.Doubt.
	DoubtProblem = "the end of this log is damaged and may have lost acknowledged entries, so this master can't complete " +
		"a majority until it has caught up: start all other masters, or see `mezzo admin replog recover --help` if they are permanently lost"
	lossProblem = "acknowledged entries may be lost: the log was damaged on a majority of the masters, and continues with " +
		"what was left; check the disks and your latest changes, then restart this master to clear this message"
	tornProblem = "removed an unreadable last write, taking it for one that a crash interrupted; " +
		"if this master did not crash or lose power, check its disk"
)

const (
	// markInterval is the time between two syncs of the WAL's durable mark. After a power failure, damage
	// to the writes of this last period can't be told from a torn write.
	markInterval = time.Second
	// tornShown is how long Status shows tornProblem.
	tornShown = 10 * time.Minute
)

// damage is what a replica has found wrong with the end of its log. Only the loop uses it after Open.
type damage struct {
	doubt     bool      // the WAL reported a loss, and no state without Doubt has been saved since
	loss      bool      // a paxos.Ready had ElectedInDoubt
	tornUntil time.Time // until when Status shows tornProblem
}

// reportDamage logs what wal.Open found at the end of the log, and returns it.
func reportDamage(log *slog.Logger, r *wal.Report) damage {
	d := damage{doubt: r.Lost}
	for i, s := range r.Segments {
		switch {
		case r.Lost && i == len(r.Segments)-1:
			log.Warn(DoubtProblem, "file", s.File, "offset", s.End)
		case s.Torn > 0:
			log.Warn(tornProblem, "file", s.File, "offset", s.End, "bytes", s.Torn)
			d.tornUntil = time.Now().Add(tornShown)
		}
	}
	return d
}

// problem returns the text for Status, or "".
func (d *damage) problem() string {
	switch {
	case d.loss:
		return lossProblem
	case d.doubt:
		return DoubtProblem
	case time.Now().Before(d.tornUntil):
		return tornProblem
	}
	return ""
}

// endDoubt removes the doubt from the disk, if there is one. The entries that ended it must be durable.
func (d *disk) endDoubt(log *slog.Logger) {
	if d.damage.doubt {
		d.damage.doubt = false
		_ = d.ClearLost() // the WAL reports a failure by Deps.Fatal
		log.Info("replica has caught up after the damage to its log, and counts for majorities again")
	}
}
