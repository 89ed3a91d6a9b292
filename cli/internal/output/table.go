package output

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Table buffers rows until Flush writes them with aligned columns. Unlike text/tabwriter, it
// accounts for double-width and zero-width characters.
type Table struct {
	Out    io.Writer
	rows   [][]string
	red    []int // the indexes of the red rows
	Widths []int // the least width of each column; Flush raises them
}

// NewTable returns a table with these headings.
func NewTable(w io.Writer, columns ...string) *Table {
	t := &Table{Out: w}
	t.Row(columns...)
	return t
}

// Row adds a row. It sanitizes the cells in place with OneLine, and replaces empty cells with "-".
func (t *Table) Row(cells ...string) {
	for i, c := range cells {
		cells[i] = OneLine(c)
		if cells[i] == "" {
			cells[i] = "-"
		}
	}
	t.rows = append(t.rows, cells)
}

// MakeRed colours the last row. Out must be a terminal.
func (t *Table) MakeRed() { t.red = append(t.red, len(t.rows)-1) }

// Flush writes the buffered rows.
func (t *Table) Flush() error {
	widths := t.Widths
	for _, cells := range t.rows {
		// Grow widths to one entry per cell.
		widths = slices.Concat(widths, make([]int, max(0, len(cells)-len(widths))))
		for i, c := range cells {
			widths[i] = max(widths[i], Columns(c))
		}
	}
	t.Widths = widths
	var b bytes.Buffer
	for n, cells := range t.rows {
		_, isRed := slices.BinarySearch(t.red, n)
		if isRed {
			b.WriteString("\x1b[31m")
		}
		for i, c := range cells {
			b.WriteString(c)
			if i < len(cells)-1 {
				b.WriteString(strings.Repeat(" ", widths[i]-Columns(c)+2))
			}
		}
		if isRed {
			b.WriteString("\x1b[0m")
		}
		b.WriteByte('\n')
	}
	_, err := b.WriteTo(t.Out)
	return err
}

// Columns returns the width of s on a terminal.
func Columns(s string) int {
	n := 0
	for _, r := range s {
		n += runeColumns(r)
	}
	return n
}

func runeColumns(r rune) int {
	// Combining marks and format characters take no space.
	if unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf) {
		return 0
	}
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	default:
		return 1
	}
}

// Clip truncates s to at most maxColumns terminal columns.
func Clip(s string, maxColumns int) string {
	n := 0
	for i, r := range s {
		n += runeColumns(r)
		if n > maxColumns {
			return s[:i]
		}
	}
	return s
}

// OneLine returns s on one line and without control characters, so that it can't break a
// table or inject terminal escape sequences.
func OneLine(s string) string {
	s = strings.Join(strings.Fields(s), " ")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}
