package flags

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"mezzo/api/errs"
)

// mesosUnits are the units of Mesos's durations, the largest first.
//
// Source: mesos 3rdparty/stout, duration.hpp.
var mesosUnits = []struct {
	name string
	d    time.Duration
}{
	{"weeks", 7 * 24 * time.Hour}, {"days", 24 * time.Hour}, {"hrs", time.Hour}, {"mins", time.Minute},
	{"secs", time.Second}, {"ms", time.Millisecond}, {"us", time.Microsecond}, {"ns", time.Nanosecond},
}

// ParseDuration parses a duration in Mesos's format, which is one number with one unit ("10mins",
// "1.5hrs"), or in Go's format ("1h30m").
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	number := strings.TrimRight(s, "abcdefghijklmnopqrstuvwxyz")
	for _, u := range mesosUnits {
		if s[len(number):] != u.name {
			continue
		}
		// Try an integer first, because a float loses nanoseconds beyond 104 days. Multiplying and
		// dividing again detects overflow.
		if n, err := strconv.ParseInt(number, 10, 64); err == nil && time.Duration(n)*u.d/u.d == time.Duration(n) {
			return time.Duration(n) * u.d, nil
		}
		v, err := strconv.ParseFloat(number, 64)
		ns := v * float64(u.d)
		if err != nil || !(math.Abs(ns) < math.MaxInt64) { // the negation also rejects NaN
			break
		}
		return time.Duration(math.Round(ns)), nil
	}
	return 0, fmt.Errorf("want a time like 15secs, 10mins, 1hrs or 1h30m: %w", errs.Invalid)
}

// FormatDuration formats d in the largest Mesos unit that needs no fraction. Zero is "0secs".
func FormatDuration(d time.Duration) string {
	for _, u := range mesosUnits {
		if d%u.d == 0 && (d != 0 || u.name == "secs") {
			return strconv.FormatInt(int64(d/u.d), 10) + u.name
		}
	}
	panic("unreachable: everything is whole nanoseconds")
}
