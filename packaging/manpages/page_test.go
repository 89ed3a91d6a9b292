package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/test/harness/native"
)

// TestRealHelp writes the pages of the built program. Each flag that a help text lists must be an option of its page.
func TestRealHelp(t *testing.T) {
	program, dir := native.Binary(t), t.TempDir()
	if err := write(program, dir, []string{"roles", "quota"}, "Show quota"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"agent", "run", "completion"} {
		if err := write(program, dir, []string{name}, "Run"); err != nil {
			t.Fatal(err)
		}
	}
	for command, parts := range map[string][]string{
		"roles quota": {".SH NAME\nmezzo\\-roles\\-quota \\- Show quota\n", ".TP\n\\fBmezzo\\-roles\\-quota\\-set\\fR(1)\nSet the guarantee"},
		"roles quota set": {
			".SH SYNOPSIS\n.nf\nmezzo roles quota set ROLE", ".SH EXAMPLES\n.nf\nmezzo roles quota set eng \\-\\-guarantee=\\(aq", `\[u2026]`,
		},
		"agent": {".TP\n\\fB\\-\\-port=VALUE (default: 5051)\\fR\nPort to listen on."},
		"run":   {".nf\n  125  the task could not run, or some of its output was lost\n"},
	} {
		page, err := os.ReadFile(filepath.Join(dir, "mezzo-"+strings.ReplaceAll(command, " ", "-")+".1"))
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			if !strings.Contains(string(page), part) {
				t.Errorf("the page of %s lacks %q", command, part)
			}
		}
		help, err := exec.Command(program, append(strings.Fields(command), "--help-all")...).Output()
		if err != nil {
			t.Fatal(err)
		}
		pattern := `(?m)^  (?:-\w, |    )--\S+`
		if command == "agent" {
			pattern = `(?m)^  --\S+`
		}
		flags := regexp.MustCompile(pattern).FindAllString(string(help), -1)
		if options := strings.Count(string(page), ".TP\n\\fB\\-"); options != len(flags) || options == 0 {
			t.Errorf("the page of %s has %d options, but its help has these flags: %q", command, options, flags)
		}
	}
}

// TestTopCommands checks that a command gets a page with its own summary, although it shares a line of the help with another.
func TestTopCommands(t *testing.T) {
	commands, err := topCommands(native.Binary(t))
	if want := (item{"ps", "List tasks"}); err != nil || !slices.Contains(commands, want) {
		t.Errorf("got %q, %v; want %q among them", commands, err, want)
	}
}
