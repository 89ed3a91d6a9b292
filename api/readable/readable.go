// Package readable formats quantities, ages and strings in a short, human-readable form.
package readable

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// CPUs formats a number of CPUs with up to two decimals, such as "0.5" or "2". Values below 0.01 get
// three decimals.
func CPUs(v float64) string {
	scale := 100.0
	if v < 0.01 {
		scale = 1000
	}
	return strconv.FormatFloat(math.Round(v*scale)/scale, 'f', -1, 64)
}

// MiB formats a size given in MiB, the API's unit for memory and disk. For example, 1536 is
// "1.5GiB".
func MiB(v float64) string { return Bytes(v * (1 << 20)) }

// Bytes formats a size with a binary unit and at most one decimal.
func Bytes(bytes float64) string {
	const units = "KMGTPE"
	if bytes < 1024 {
		return strconv.FormatFloat(math.Round(bytes), 'f', 0, 64) + "B"
	}
	i := -1
	for bytes >= 1023.95 && i < len(units)-1 { // 1023.95 would be rounded to 1024
		bytes /= 1024
		i++
	}
	return strconv.FormatFloat(math.Round(bytes*10)/10, 'f', -1, 64) + units[i:i+1] + "iB"
}

// Percent formats a fraction as a percentage. For example, 0.125 is "12.5%".
func Percent(share float64) string {
	return strconv.FormatFloat(math.Round(share*1000)/10, 'f', -1, 64) + "%"
}

// Age formats the time elapsed from t to now, such as "45s", "10m", "2h5m" or "3d". It returns "" if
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

// Ago is like Age, but returns a text such as "10m ago" or "just now".
func Ago(now, t time.Time) string {
	switch age := Age(now, t); age {
	case "":
		return ""
	case "now":
		return "just now"
	default:
		return age + " ago"
	}
}

// Cut returns s as valid UTF-8 of at most maxBytes bytes. A longer text is truncated and ends
// with "…", so maxBytes must be at least 3.
func Cut(s string, maxBytes int) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) <= maxBytes {
		return s
	}
	maxBytes -= len("…")
	for !utf8.RuneStart(s[maxBytes]) {
		maxBytes--
	}
	return s[:maxBytes] + "…"
}

// QuoteWord quotes w for a POSIX shell, if necessary.
func QuoteWord(w string) string {
	if plainWord.MatchString(w) {
		return w
	}
	return "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
}

// plainWord matches words that need no quotes in a shell.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:@%+,=-]+$`)
