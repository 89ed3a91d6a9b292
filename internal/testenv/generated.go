package testenv

import (
	"os"
	"strings"
	"testing"
)

// Generated checks that the generated part of a Markdown page is text. With update, it writes text there instead.
// The part lies between two comments, and the first one names the test of the package pkg, such as "./cmd/mezzo".
func Generated(tb testing.TB, page, pkg, text string, update bool) {
	tb.Helper()
	command := "go test " + pkg + " -update"
	begin, end := "<!-- from here on made by: "+command+" -->\n", "<!-- up to here -->\n"
	data, err := os.ReadFile(page)
	if err != nil {
		tb.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(data), begin)
	old, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		tb.Fatalf("%s lacks these lines around its generated part:\n%s%s", page, begin, end)
	case update:
		if err := os.WriteFile(page, []byte(before+begin+text+end+after), 0o644); err != nil {
			tb.Fatal(err)
		}
	case old != text:
		tb.Errorf("%s is stale: run `%s`", page, command)
	}
}

// TableRow returns a row of a Markdown table.
func TableRow(cells ...string) string {
	var b strings.Builder
	for _, c := range cells {
		b.WriteString("| " + strings.ReplaceAll(c, "|", `\|`) + " ")
	}
	return b.String() + "|\n"
}
