package output

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"mezzo/api/errs"
	"mezzo/api/mezzo/teams"
	"mezzo/api/readable"
)

// OrEmpty returns s if ok is true, and otherwise "", which a table shows as "-".
func OrEmpty(ok bool, s string) string {
	if !ok {
		return ""
	}
	return s
}

// Abridged joins up to limit items, and counts the rest.
func Abridged(items []string, limit int) string {
	if len(items) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], ", "), len(items)-limit)
	}
	return strings.Join(items, ", ")
}

// Indented returns two aligned columns, indented by two spaces.
func Indented(rows [][2]string) string {
	width := 0
	for _, row := range rows {
		width = max(width, Columns(row[0]))
	}
	var b strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&b, "  %s%s%s\n", row[0], strings.Repeat(" ", width-Columns(row[0])+2), row[1])
	}
	return b.String()
}

// Counted returns a number with its noun, such as "2 tasks".
func Counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Pluralize returns, for example, "1 offer" or "2 offers".
func Pluralize[N int | uint32](n N, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Printable replaces the control characters in a line of task output. Unlike OneLine, it keeps spaces
// and tabs as they are.
func Printable(line string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
		case unicode.IsSpace(r):
			return ' '
		case unicode.IsControl(r):
			return unicode.ReplacementChar
		}
		return r
	}, strings.TrimRight(line, "\r\n"))
}

// OwnerText names the owner with a principal in a table: a team, or "account NAME".
func OwnerText(principal string) string {
	return cmp.Or(teams.Of(principal), "account "+cmp.Or(principal, "anonymous"))
}

// TenantText is like OwnerText for volumes and networks, which a framework's login has in each of its roles.
func TenantText(principal, role string) string {
	if teams.Of(principal) == role {
		return role
	}
	return OwnerText(principal) + " in " + role
}

// ShellWord returns a tenant's text in a form that the user can paste into a command.
func ShellWord(text string) string { return Printable(readable.QuoteWord(text)) }

// DistinctText returns a few of the different names, sorted.
func DistinctText(names []string) string {
	return OneLine(Abridged(slices.Compact(slices.Sorted(slices.Values(names))), 5))
}

// Untrusted returns err without control characters. Its text may come from a task.
func Untrusted(err error) error {
	if err == nil {
		return nil
	}
	return &untrustedError{OneLine(errs.Text(err)), err}
}

type untrustedError struct {
	text  string
	cause error
}

func (e *untrustedError) Error() string { return e.text }

func (e *untrustedError) Unwrap() error { return e.cause }
