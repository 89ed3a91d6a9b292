package testenv

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// blockPattern matches a named code block of a page, which is either fenced or indented.
var blockPattern = regexp.MustCompile("<!-- test: (\\S+) -->\n\n(?:```.*\n((?s:.*?))```|((?: {4}.*\n)+))")

// Blocks returns the named code blocks of a Markdown file. The line <!-- test: NAME --> names the block below it.
func Blocks(tb testing.TB, page string) map[string]string {
	tb.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		tb.Fatal(err)
	}
	blocks := make(map[string]string)
	for _, m := range blockPattern.FindAllStringSubmatch(string(text), -1) {
		blocks[m[1]] = m[2] + m[3]
	}
	return blocks
}

// Example returns one named block of a Markdown file. changes are pairs of an old and a new text, as for strings.NewReplacer. The
// test fails if the block lacks an old text.
func Example(tb testing.TB, page, name string, changes ...string) string {
	tb.Helper()
	block, ok := Blocks(tb, page)[name]
	if !ok {
		tb.Fatalf("%s has no block %q", page, name)
	}
	for pair := range slices.Chunk(changes, 2) {
		if !strings.Contains(block, pair[0]) {
			tb.Fatalf("the block %q of %s lacks %q", name, page, pair[0])
		}
	}
	return strings.NewReplacer(changes...).Replace(block)
}
