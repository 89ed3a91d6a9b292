package wal_test

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"

	"mezzo/replog/wal"
)

const childEnv = "MEZZO_WAL_CHILD"

// TestMain runs the tests or, if childEnv names a directory, acts as TestKill's child process.
func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		runChild(dir)
	}
	os.Exit(m.Run())
}

func childConfig(dir string) wal.Config {
	return wal.Config{Dir: dir, Ensemble: ensemble, Member: member, SegmentBytes: 64 << 10}
}

// childPayload returns the payload that the child writes at position p. Its length varies with p.
func childPayload(p uint64) []byte { return payload(p, 1 /* ballot */, int(p*37%3000)) }

// runChild appends and truncates from several goroutines until the process is killed. It prints each
// acknowledged position.
func runChild(dir string) {
	w, r, err := wal.Open(childConfig(dir), wal.Deps{Fatal: func(err error) { panic(err) }})
	if err != nil {
		panic(err)
	}
	var mu sync.Mutex
	next := r.Last + 1
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for {
				mu.Lock()
				p := next
				next++
				mu.Unlock()
				if err := appendWait(w, true /* sync */, entry(p, 1 /* ballot */, childPayload(p))); err != nil {
					panic(err)
				}
				fmt.Printf("%d\n", p) // a single write, so that lines don't interleave
				if p%200 == 0 {
					if err := truncate(w, p-100); err != nil {
						panic(err)
					}
				}
			}
		})
	}
	wg.Wait()
}

// TestKill checks that SIGKILL under load loses no acknowledged record. It runs the test binary as a
// child process (see runChild), kills it, and reads back the positions that it printed.
func TestKill(t *testing.T) {
	self, err := os.Executable()
	must(t, err)
	dir := t.TempDir()
	maxAcked := uint64(0)
	rng := newRand(5)
	for round := range 8 {
		cmd := exec.Command(self)
		cmd.Env = append(os.Environ(), childEnv+"="+dir)
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		reported := map[uint64]bool{}
		killAfter := 100 + rng.IntN(500)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var p uint64
			if _, err := fmt.Sscan(lines.Text(), &p); err != nil {
				break // the line was cut short by the kill
			}
			reported[p] = true
			maxAcked = max(maxAcked, p)
			if len(reported) == killAfter {
				must(t, cmd.Process.Kill())
			}
		}
		if err := cmd.Wait(); err == nil {
			t.Fatal("child exited before it was killed")
		}
		if len(reported) < killAfter {
			t.Fatalf("round %d: child reported only %d appends", round, len(reported))
		}
		w, r, err := wal.Open(childConfig(dir), wal.Deps{Fatal: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if r.Last < maxAcked {
			t.Errorf("round %d: last is %d, %d was acknowledged", round, r.Last, maxAcked)
		}
		for p := range reported {
			if p < r.Begin { // truncated by the child
				continue
			}
			if rec, err := w.Read(p); err != nil || !bytes.Equal(rec.Payload, childPayload(p)) {
				t.Errorf("round %d: position %d is missing or wrong (last acknowledged %d, begin %d): %v", round, p, maxAcked, r.Begin, err)
			}
		}
		must(t, w.Close())
	}
	t.Logf("%d appends", maxAcked)
}
