// Package clocktest makes the times that time.Now returns on a machine whose wall clock steps.
//
//mezzo:pure package
package clocktest

import (
	"time"
	"unsafe"
)

// fields is the layout of a time.Time with a monotonic reading. Package time has no way to set the two readings apart.
type fields struct {
	wall      uint64 // a 1, then the seconds since 1885 in 33 bits, and the nanoseconds in 30
	monotonic int64
	location  *time.Location
}

// Reading returns what time.Now returns at the true time t, on a machine whose wall clock is ahead by a duration, which may be
// negative. The monotonic reading follows t alone. The result is in UTC, and must lie between the years 1885 and 2157.
func Reading(t time.Time, ahead time.Duration) time.Time {
	wall := t.Add(ahead)
	seconds := uint64(wall.Unix() - time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix())
	f := fields{wall: 1<<63 | seconds<<30 | uint64(wall.Nanosecond()), monotonic: t.UnixNano()}
	return *(*time.Time)(unsafe.Pointer(&f))
}

// Step returns the reading of the same moment as now, a result of Reading, after the wall clock has stepped by d.
func Step(now time.Time, d time.Duration) time.Time {
	origin := time.Unix(0, 0)
	t := origin.Add(now.Sub(Reading(origin, 0)))
	return Reading(t, now.Sub(t)+d)
}
