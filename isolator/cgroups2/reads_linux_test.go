package cgroups2

import (
	"testing"
	"testing/synctest"

	"mezzo/isolator"
)

// A process that is stuck in execve blocks the count, but no sample.
func TestBlockedCountOfReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r readCounter
		results := make(chan *uint64, 1)
		expect := func(when string, want uint64) {
			t.Helper()
			c := isolator.Cache{ActiveBytes: 1 << 30}
			r.add(&c, func() *uint64 { return <-results })
			if c.ReadBytes != want || c.ReadsKnown != (want > 0) {
				t.Errorf("%s: got %+v, want %d bytes", when, c, want)
			}
		}
		results <- new(uint64(100))
		expect("a fast count", 100)
		expect("a blocked count", 100)
		expect("it is still blocked", 100)
		results <- new(uint64(200))
		synctest.Wait()
		expect("it has ended, and the next one is blocked", 200)
		results <- nil
		synctest.Wait()
		results <- nil
		expect("too many processes", 0)
	})
}
