package role

import (
	"strings"
	"testing"

	"mezzo/api/mezzo/dailyusage"
	"mezzo/cli/internal/cmdutil"
)

// TestUsageTable checks the table for a day from before 0.3.0, a later day, and their total.
func TestUsageTable(t *testing.T) {
	old := dailyusage.Row{
		Day: "2026-12-30", Team: "ml", BorrowingPartial: true,
		ReservedCPUHours: new(48.0), UsedCPUHours: new(30.0), ReservedGiBHours: new(96.0), UsedGiBHours: new(40.0),
	}
	day := old
	day.Day = "2026-12-31"
	day.BorrowingPartial = false
	day.BorrowedCPUHours = new(72.0)
	day.BorrowedGiBHours = new(150.5)
	day.Preemptions = new(10.0)
	day.PreemptedCPUHours = new(0.004)
	total := day
	total.Day = ""
	total.BorrowingPartial = true
	var out strings.Builder
	report := &dailyusage.Report{Days: []dailyusage.Row{old, day}, Totals: []dailyusage.Row{total}}
	if err := printUsage(cmdutil.Deps{Stdout: &out}, report); err != nil {
		t.Fatal(err)
	}
	const want = `
DAY         TEAM  CPU-H RESERVED  USED   BORROWED  GIB-H RESERVED  USED   BORROWED  PREEMPTIONS  CPU-H LOST  DEVICE-H  GAP
2026-12-30  ml    48.00           30.00  ?         96.00           40.00  ?         ?            ?           -         -
2026-12-31  ml    48.00           30.00  72.00     96.00           40.00  150.50    10           <0.01       -         -
total       ml    48.00           30.00  >=72.00   96.00           40.00  >=150.50  >=10         >=0.00      -         -
`
	if got := "\n" + out.String(); got != want {
		t.Errorf("got%swant%s", got, want)
	}
}
