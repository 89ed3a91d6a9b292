package main

import (
	"strings"
	"testing"
)

// TestStoredCommandLines checks the command lines that an earlier release has written into kubeconfigs and systemd units.
func TestStoredCommandLines(t *testing.T) {
	for stored, current := range map[string]string{
		"kubeconfig --credential --team=shop": "context kubeconfig", "prepare-shutdown": "admin prepare-shutdown",
	} {
		code, got := output("mezzo " + stored + " --help")
		if _, want := output("mezzo " + current + " --help"); code != 0 || got != want {
			t.Errorf("mezzo %s --help: exit code %d, and not the help of mezzo %s:\n%s", stored, code, current, got)
		}
	}
}

// TestCommandsBelowNouns checks that a command without its noun fails, and leads to the whole name.
func TestCommandsBelowNouns(t *testing.T) {
	for line, want := range map[string]string{
		"backup create f":     "`mezzo admin backup`",
		"bakup":               "`mezzo admin backup`",
		"replog status":       "`mezzo admin replog`",
		"quota set a --force": "`mezzo roles quota`",
		"get quota":           "`mezzo roles quota`",
		"webhook":             "`mezzo team webhooks`",
		"kubeconfig":          "`mezzo context kubeconfig`",
		"jobs run migrate":    "`mezzo queue`",
		"volumes unprotect x": "`mezzo volumes protect --off",
		"volumes unpin x":     "`mezzo volumes pin --off",
		"image login":         "`mezzo image registry login REGISTRY`",
		"up --plan":           "--dry-run",
	} {
		if code, out := output("mezzo " + line); code == 0 || !strings.Contains(out, want) {
			t.Errorf("%s: got the exit code %d and %q, want a hint at %s", line, code, out, want)
		}
	}
}
