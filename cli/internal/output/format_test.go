package output

import (
	"strings"
	"testing"

	"mezzo/api/mesos/resources/shortage"
)

// TestQuantities checks that only mem and disk are formatted as bytes.
func TestQuantities(t *testing.T) {
	got := shortage.AllRounded(map[string]float64{"cpus": 0.5, "disk": 2048, "gpus": 1, "mem": 64})
	if want := "cpus:0.5 disk:2GiB gpus:1 mem:64MiB"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestTable checks that tables align wide and combining characters and replace control characters,
// and that clip counts terminal columns.
func TestTable(t *testing.T) {
	var b strings.Builder
	w := NewTable(&b, "TASK", "STATE", "AGE")
	w.Row("ünïcødé-名前", "RUNNING", "1s")
	w.Row("e\u0301", "\x1b[2Jbad\nline", "")
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	// 名 and 前 take two columns each, the combining accent U+0301 takes none, and ESC becomes U+FFFD.
	// A newline becomes a space, and an empty cell "-".
	want := "TASK          STATE         AGE\nünïcødé-名前  RUNNING       1s\ne\u0301             \ufffd[2Jbad line  -\n"
	if got := b.String(); got != want {
		t.Errorf("table\n%q, want\n%q", got, want)
	}
	for limit, want := range map[int]string{9: "名前ab", 5: "名前a", 3: "名", 0: ""} {
		if got := Clip("名前ab", limit); got != want {
			t.Errorf("clip to %d = %q, want %q", limit, got, want)
		}
	}
}

// TestJSONLines checks that JSONLines handles lines that span writes, empty lines, invalid UTF-8,
// overlong lines and a missing final newline.
func TestJSONLines(t *testing.T) {
	var b strings.Builder
	l := JSONLines("stdout", &b, false)
	for _, s := range []string{"one\ntw", "o<\n\n", "\xff" + strings.Repeat("x", maxLineBytes), "end"} {
		if n, err := l.Write([]byte(s)); n != len(s) || err != nil {
			t.Fatal(n, err)
		}
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	object := func(line string) string { return `{"stream":"stdout","line":"` + line + "\"}\n" }
	// A line that has reached maxLineBytes is printed at once, so "end" starts a new one.
	want := object("one") + object("two<") + object("") + object("\ufffd"+strings.Repeat("x", maxLineBytes)) + object("end")
	if got := b.String(); got != want {
		t.Errorf("%d bytes, want %d: %.80q", len(got), len(want), got)
	}
}

// TestPrintable checks that task output keeps its spaces and tabs, but no other control characters.
func TestPrintable(t *testing.T) {
	for line, want := range map[string]string{
		"    a  b\r\n": "    a  b", "\tmain.go:1\n": "\tmain.go:1", "\x1b[2J10%\r20%": "\ufffd[2J10% 20%",
	} {
		if got := Printable(line); got != want {
			t.Errorf("printable(%q) = %q, want %q", line, got, want)
		}
	}
}
