package fetch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"
)

// meter counts the bytes of a download or an extraction, for the messages sent to Job.Progress. It
// is safe for concurrent use.
type meter struct {
	copied   atomic.Int64
	total    atomic.Int64           // negative if not known
	followed atomic.Pointer[meter]  // if set, String reports the counts of that other meter; see follow
	waitsFor atomic.Pointer[string] // what to report while no bytes arrive; nil unless this is a download
	stalled  func()                 // see Job.Stalled; set before report is called
}

// quietIntervals is the number of intervals without new bytes after which report sends the reason. The
// agent forwards at most one message in five seconds, so a sooner one might be dropped.
const quietIntervals = 6

func (m *meter) setWaitsFor(text string) { m.waitsFor.Store(&text) }

func newMeter() *meter {
	m := &meter{}
	m.total.Store(-1)
	return m
}

// reading is the state of a worker's meter, on its way to the agent's.
type reading struct {
	Copied, Total int64
	WaitsFor      *string
}

func (m *meter) encode() []byte {
	body, _ := json.Marshal(reading{m.copied.Load(), m.total.Load(), m.waitsFor.Load()}) // can't fail for these types
	return body
}

// decode sets m to the reading that another meter has encoded.
func (m *meter) decode(body []byte) error {
	var r reading
	if err := json.Unmarshal(body, &r); err != nil {
		return err
	}
	m.copied.Store(r.Copied)
	m.total.Store(r.Total)
	if r.WaitsFor != nil {
		m.setWaitsFor(fmt.Sprintf("%.2000s", *r.WaitsFor))
	}
	return nil
}

// follow makes m report the counts of other, so that a job that waits for a shared download into the
// cache shows that download's progress. follow(nil) undoes this.
func (m *meter) follow(other *meter) {
	if other == m { // this job started the download itself
		other = nil
	}
	m.followed.Store(other)
}

// report sends messages to the progress callback: the activity text at once, and then a text such as
// "ACTIVITY: 12 of 40 MiB" after each interval in which the amount has changed. No message is sent
// after stop returns. A nil callback disables reporting.
func (m *meter) report(progress func(string), interval time.Duration, activity string) (stop func()) {
	if progress == nil {
		return func() {}
	}
	progress(activity)
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		t := time.NewTicker(interval)
		defer t.Stop()
		last := ""
		copied, quiet := int64(0), 0
		for {
			select {
			case <-quit:
				return
			case <-t.C:
				if text := m.String(); text != "" && text != last {
					last = text
					progress(activity + ": " + text)
				}
				source := cmp.Or(m.followed.Load(), m)
				quiet++
				if n := source.copied.Load(); n != copied {
					copied = n
					quiet = 0
				}
				if reason := source.waitsFor.Load(); reason != nil && quiet >= quietIntervals {
					quiet = 0
					progress(activity + ": " + *reason)
					if m.stalled != nil {
						m.stalled()
					}
				}
			}
		}
	}()
	return func() { close(quit); <-done }
}

// String returns the progress as text, such as "12 of 40 MiB". It is "" before the first byte.
func (m *meter) String() string {
	if other := m.followed.Load(); other != nil {
		m = other
	}
	copied, total := m.copied.Load(), m.total.Load()
	if copied == 0 {
		return ""
	}
	unit, name := unitOf(max(copied, total))
	if total < copied { // the total is unknown or wrong
		return fmt.Sprintf("%d %s", copied/unit, name)
	}
	return fmt.Sprintf("%d of %d %s", copied/unit, total/unit, name)
}

// unitOf returns the size and name of the unit in which to display n bytes.
func unitOf(n int64) (int64, string) {
	switch {
	case n >= 10<<30:
		return 1 << 30, "GiB"
	case n >= 1<<20:
		return 1 << 20, "MiB"
	case n >= 1<<10:
		return 1 << 10, "KiB"
	}
	return 1, "bytes"
}
