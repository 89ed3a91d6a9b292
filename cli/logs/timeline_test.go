package logs

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/cli/internal/output"
)

// TestLinesArePrintedTogether checks the order of merged lines, and that the lines of one time need only one write.
func TestLinesArePrintedTogether(t *testing.T) {
	at := func(second int64) string { return output.TimePrefix(time.Unix(second, 0)) }
	for merged, want := range map[*timeline][]string{
		nil: {"a" + at(1) + "x\na" + at(1) + "y\na" + at(3) + "z\na" + at(2) + "late\n", "b" + at(2) + "x\n"},
		{}:  {"a" + at(1) + "x\na" + at(1) + "y\n", "b" + at(2) + "x\n", "a" + at(3) + "z\na" + at(2) + "late\n"},
	} {
		var got []string
		write := func(label string, lines ...string) {
			w := merged.hold(new(string), output.WithPrefix(label), func(text []byte) error {
				got = append(got, string(text))
				return nil
			})
			if _, err := io.WriteString(w, strings.Join(lines, "\n")+"\n"); err != nil {
				t.Fatal(err)
			}
		}
		write("a", at(1)+"x", at(1)+"y", at(3)+"z", at(2)+"late")
		write("b", at(2)+"x")
		if err := merged.flush(); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
