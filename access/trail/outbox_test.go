package trail

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
)

// leader is a Config.Send that stores records unless err is set.
type leader struct {
	mu     sync.Mutex
	err    error
	stored []audit.Record
}

func (l *leader) send(_ context.Context, records []audit.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.stored = append(l.stored, records...)
	}
	return l.err
}

func (l *leader) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
}

// count returns how many entries of a class the leader has, and how many others they mention.
func (l *leader) count(class audit.Class) (entries, omitted int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.stored {
		if r.Share.Class == class {
			n, _ := strconv.Atoi(r.Entry.Details["omitted"])
			entries++
			omitted += n
		}
	}
	return entries, omitted
}

func run(t *testing.T, file string, l *leader, leads bool) *Outbox {
	o := Open(Config{Machine: "h1", File: file, Log: slog.New(slog.DiscardHandler), Send: l.send, Leads: func() bool { return leads }})
	var running sync.WaitGroup
	running.Go(func() { o.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return o
}

func recordOf(owner string, class audit.Class) audit.Record {
	return audit.Record{Share: audit.Share{Owner: owner, Class: class}}
}

// TestSave checks where an entry is when Save returns: with the leader, or else on the disk, from which the next process sends it.
func TestSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, file := &leader{}, filepath.Join(t.TempDir(), FileName)
		o := run(t, file, l, false)
		o.Save(recordOf("ann", audit.Changes))
		if n, _ := l.count(audit.Changes); n != 1 {
			t.Fatal("Save has returned before the leader had the entry")
		}
		l.fail(errors.New("no leader"))
		for i, want := range []time.Duration{patience, patience, patience, patience, 0} {
			began := time.Now()
			if isAtRisk := o.Save(recordOf("ann", audit.Changes)); isAtRisk || time.Since(began) != want {
				t.Errorf("call %d has waited %v, want %v; at risk: %v", i, time.Since(began), want, isAtRisk)
			}
		}
		// A copy of the file stands for a kill -9.
		text, _ := os.ReadFile(file)
		next, copied := &leader{}, file+".copy"
		if err := os.WriteFile(copied, text, 0o600); err != nil {
			t.Fatal(err)
		}
		run(t, copied, next, false)
		synctest.Wait()
		_, err := os.Stat(copied)
		if n, _ := next.count(audit.Changes); n != 5 || err == nil {
			t.Errorf("the next process has sent %d entries, want 5; its file is removed: %v", n, err != nil)
		}
	})
}

func TestSaveWithoutLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deposed := &leader{err: errs.Unavailable}
		if !run(t, filepath.Join(t.TempDir(), FileName), deposed, true).Save(recordOf("ann", audit.Changes)) {
			t.Error("a leader may acknowledge a change whose entry only it has")
		}
		earlierRelease, began := &leader{err: errs.Unsupported}, time.Now()
		o := run(t, filepath.Join(t.TempDir(), FileName), earlierRelease, false)
		o.Save(recordOf("ann", audit.Changes))
		if time.Since(began) != 0 {
			t.Error("Save waits for a leader that has no trail")
		}
		earlierRelease.fail(nil)
		o.Retry()
		synctest.Wait()
		if n, _ := earlierRelease.count(audit.Changes); n != 1 {
			t.Errorf("the upgraded leader has %d entries, want 1", n)
		}
	})
}

// TestFlood checks that floods reach the log only as a few entries that count the others, and leave space for another account.
func TestFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leader{err: errs.Unavailable}
		o := run(t, filepath.Join(t.TempDir(), FileName), l, false)
		for i := range 20_000 {
			o.Add(recordOf(audit.UnknownAccount, audit.FailedLogins), recordOf("user"+strconv.Itoa(i%5), audit.Jobs))
		}
		o.Add(recordOf("ann", audit.Changes))
		l.fail(nil)
		synctest.Sleep(time.Minute)
		if n, omitted := l.count(audit.FailedLogins); n != refusalBurst+1 || n+omitted != 20_000 {
			t.Errorf("%d entries count %d further failed logins", n, omitted)
		}
		if n, omitted := l.count(audit.Jobs); n > maxQueued+5 || n+omitted != 20_000 {
			t.Errorf("%d entries count %d further jobs", n, omitted)
		}
		if n, _ := l.count(audit.Changes); n != 1 {
			t.Error("the floods have displaced a change")
		}
	})
}
