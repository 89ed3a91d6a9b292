// Package readable formats amounts, times and texts for people: short, rounded, with a
// unit.
package readable

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// CPUs returns 0.5 as "0.5" and 2 as "2", with at most two decimals; three if two
// would round it to nothing.
func CPUs(v float64) string {
	decimals := 100.0
	if v < 0.01 {
		decimals = 1000
	}
	return strconv.FormatFloat(math.Round(v*decimals)/decimals, 'f', -1, 64)
}

// MiB returns an amount in the API's unit of memory and disk, "1.5GiB" for 1536.
func MiB(v float64) string { return Bytes(v * (1 << 20)) }

// Bytes returns an amount with a unit and at most one decimal.
func Bytes(bytes float64) string {
	const units = "KMGTPE"
	if bytes < 1024 {
		return strconv.FormatFloat(math.Round(bytes), 'f', 0, 64) + "B"
	}
	i := -1
	for bytes >= 1023.95 && i < len(units)-1 {
		bytes /= 1024
		i++
	}
	return strconv.FormatFloat(math.Round(bytes*10)/10, 'f', -1, 64) + units[i:i+1] + "iB"
}

// Percent returns a share from 0 to 1 as "12.5%".
func Percent(share float64) string {
	return strconv.FormatFloat(math.Round(share*1000)/10, 'f', -1, 64) + "%"
}

// Age returns the time from t to now in its largest unit, for hours in two units; "" if
// t is zero.
func Age(now, t time.Time) string {
	d := now.Sub(t)
	switch {
	case t.IsZero():
		return ""
	case d < time.Second:
		return "now"
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd", d/(24*time.Hour))
}

// Cut returns s as valid UTF-8 of at most `most` bytes. A longer text is truncated and ends
// with "…".
func Cut(s string, most int) string {
	if s = strings.ToValidUTF8(s, "?"); len(s) <= most {
		return s
	}
	most -= len("…")
	for !utf8.RuneStart(s[most]) {
		most--
	}
	return s[:most] + "…"
}
