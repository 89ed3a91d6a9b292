package kfile

import (
	"bytes"
	"fmt"
	"math"
	"time"

	"mezzo/api/errs"
	"mezzo/isolator"
)

// Pressure parses a pressure stall information (PSI) file into p. Before Linux 5.13 the CPU file has
// no "full" line, in which case the Full fields of p are zero.
//
// Source: kernel Documentation/accounting/psi.rst.
func Pressure(data []byte, p *isolator.Pressure) error {
	*p = isolator.Pressure{}
	for len(data) > 0 {
		var line []byte
		line, data, _ = bytes.Cut(data, []byte{'\n'})
		kind, rest, _ := bytes.Cut(line, []byte{' '})
		var l psiLine
		if !l.parse(rest) {
			return fmt.Errorf("pressure line %q: %w", line, errs.Corrupt)
		}
		switch string(kind) {
		case "some":
			p.SomeAvg10 = l.avg10
			p.SomeAvg60 = l.avg60
			p.SomeTotal = l.total
		case "full":
			p.FullAvg10 = l.avg10
			p.FullAvg60 = l.avg60
			p.FullTotal = l.total
		default:
			return fmt.Errorf("pressure line %q: want some or full: %w", line, errs.Corrupt)
		}
	}
	return nil
}

// psiLine is one line of a PSI file. It describes the time in which at least one process ("some") or
// all non-idle processes ("full") were stalled: as a percentage of the last 10 and 60 seconds, and
// in total.
type psiLine struct {
	avg10, avg60 float64
	total        time.Duration
}

// parse fills l from "avg10=0.12 avg60=0.03 avg300=0.00 total=12345" and reports whether b is
// well-formed. It ignores avg300.
func (l *psiLine) parse(b []byte) bool {
	for len(b) > 0 {
		var field []byte
		field, b, _ = bytes.Cut(b, []byte{' '})
		key, value, ok := bytes.Cut(field, []byte{'='})
		if !ok {
			return false
		}
		switch string(key) {
		case "avg10":
			l.avg10, ok = parsePercent(value)
		case "avg60":
			l.avg60, ok = parsePercent(value)
		case "total":
			l.total, ok = parseMicros(value)
		}
		if !ok {
			return false
		}
	}
	return true
}

// parsePercent parses a number with exactly two decimals, "0.12".
func parsePercent(b []byte) (float64, bool) {
	whole, fraction, ok := bytes.Cut(b, []byte{'.'})
	if !ok || len(fraction) != 2 {
		return 0, false
	}
	w, err := Uint(whole)
	if err != nil || w > math.MaxUint32 {
		return 0, false
	}
	p, err := Uint(fraction)
	return float64(w*100+p) / 100, err == nil
}

// parseMicros parses a count of microseconds.
func parseMicros(b []byte) (time.Duration, bool) {
	v, err := Uint(b)
	d, ok := Micros(v)
	return d, ok && err == nil
}

// Micros converts microseconds to a Duration. ok is false on overflow (beyond 292 years).
func Micros(v uint64) (d time.Duration, ok bool) {
	if v > math.MaxInt64/uint64(time.Microsecond) {
		return 0, false
	}
	return time.Duration(v) * time.Microsecond, true
}
