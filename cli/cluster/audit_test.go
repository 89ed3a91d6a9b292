package cluster

import (
	"strings"
	"testing"

	"mezzo/api/mezzo/audit"
)

// TestPrintAudit checks that users' text can't pass for another entry or detail, and can't control the terminal.
func TestPrintAudit(t *testing.T) {
	const hostile = "x\n2027-01-01T00:00:00Z adm\x1b[2J\u202e\u009b ok path=/forged"
	a := audit.Do(hostile, hostile, hostile).In(hostile).With("path", hostile).With(hostile, "1")
	var out strings.Builder
	if err := printAudit(&out, []audit.Entry{{Account: hostile, From: hostile, Action: a, Outcome: hostile, Reason: hostile}}); err != nil {
		t.Fatal(err)
	}
	text := out.String()
	if strings.Count(text, "\n") != 2 || strings.ContainsAny(text, "\x1b\u202e\u009b") || strings.Count(text, `/forged"`) != 10 {
		t.Errorf("want one row with ten quoted texts:\n%s", text)
	}
}
