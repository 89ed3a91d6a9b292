package cli

// Unit tests for the helpers that format and parse user-facing text.

import (
	"strings"
	"testing"

	"mezzo/api/resources/shortage"
)

// TestQuantities checks that only mem and disk are formatted as bytes.
func TestQuantities(t *testing.T) {
	got := shortage.AllRounded(map[string]float64{"cpus": 0.5, "disk": 2048, "gpus": 1, "mem": 64})
	if want := "cpus:0.5 disk:2GiB gpus:1 mem:64MiB"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestTaskName checks the default task name that is derived from an image or a command.
func TestTaskName(t *testing.T) {
	for _, tc := range []struct{ image, command, want string }{
		{"busybox", "", "busybox"},
		{"docker.io/library/busybox:1.36", "", "busybox"},
		{"registry:5000/team/app@sha256:0123", "", "app"},
		{"file:///images/my app.tar.gz", "", "my-app"},
		{"", "/usr/bin/make", "make"},
		{"", "a:b", "a"},
		{"", "..", "task"},
		{"", "/", "task"},
		{"", "日本", "task"},
	} {
		if got := taskName(&taskSpec{image: tc.image, command: []string{tc.command}}); got != tc.want {
			t.Errorf("name of %q %q is %q, want %q", tc.image, tc.command, got, tc.want)
		}
	}
}

// TestTable checks that tables align wide and combining characters and replace control characters,
// and that clip counts terminal columns.
func TestTable(t *testing.T) {
	var b strings.Builder
	w := newTable(&b, "TASK", "STATE", "AGE")
	w.row("ünïcødé-名前", "RUNNING", "1s")
	w.row("e\u0301", "\x1b[2Jbad\nline", "")
	if err := w.flush(); err != nil {
		t.Fatal(err)
	}
	// 名 and 前 take two columns each, the combining accent U+0301 takes none, and ESC becomes U+FFFD.
	// A newline becomes a space, and an empty cell "-".
	want := "TASK          STATE         AGE\nünïcødé-名前  RUNNING       1s\ne\u0301             \ufffd[2Jbad line  -\n"
	if got := b.String(); got != want {
		t.Errorf("table\n%q, want\n%q", got, want)
	}
	for limit, want := range map[int]string{9: "名前ab", 5: "名前a", 3: "名", 0: ""} {
		if got := clip("名前ab", limit); got != want {
			t.Errorf("clip to %d = %q, want %q", limit, got, want)
		}
	}
}

// TestJSONLines checks that jsonLines handles lines that span writes, empty lines, invalid UTF-8,
// overlong lines and a missing final newline.
func TestJSONLines(t *testing.T) {
	var b strings.Builder
	l := jsonLines("stdout", &b, false)
	for _, s := range []string{"one\ntw", "o<\n\n", "\xff" + strings.Repeat("x", maxLineBytes), "end"} {
		if n, err := l.Write([]byte(s)); n != len(s) || err != nil {
			t.Fatal(n, err)
		}
	}
	if err := l.flush(); err != nil {
		t.Fatal(err)
	}
	object := func(line string) string { return `{"stream":"stdout","line":"` + line + "\"}\n" }
	// A line that has reached maxLineBytes is printed at once, so "end" starts a new one.
	want := object("one") + object("two<") + object("") + object(`\ufffd`+strings.Repeat("x", maxLineBytes)) + object("end")
	if got := b.String(); got != want {
		t.Errorf("%d bytes, want %d: %.80q", len(got), len(want), got)
	}
}

// TestParseMiB checks that parseMiB converts unit suffixes to MiB.
func TestParseMiB(t *testing.T) {
	for text, want := range map[string]float64{
		"64": 64, "64MiB": 64, "64m": 64, "1.5GiB": 1536, "1g": 1024, "512K": 0.5, "1T": 1 << 20, "1048576B": 1,
	} {
		if got, err := parseMiB("--mem", text); err != nil || got != want {
			t.Errorf("parseMiB(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}

// TestPrintable checks that task output keeps its spaces and tabs, but no other control characters.
func TestPrintable(t *testing.T) {
	for line, want := range map[string]string{
		"    a  b\r\n": "    a  b", "\tmain.go:1\n": "\tmain.go:1", "\x1b[2J10%\r20%": "\ufffd[2J10% 20%",
	} {
		if got := printable(line); got != want {
			t.Errorf("printable(%q) = %q, want %q", line, got, want)
		}
	}
}
