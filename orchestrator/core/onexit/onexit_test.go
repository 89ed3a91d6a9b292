package onexit

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the table in docs/reference/restarts.md")

// TestDocs checks that the table has no empty cell, and that the docs show it.
func TestDocs(t *testing.T) {
	const page = "../../../docs/reference/restarts.md"
	columns := [policies]string{
		Always: "`always`", OnFailure: "`on-failure`", Plain: "plain command", Never: "`\"no\"`",
		Job: "job of a project", OneOff: "`mezzo run`", Gang: "gang",
	}
	rows := [len(table)]string{
		Succeeded: "exits with 0", Worked: "… after ten seconds or more",
		Failed: "fails, or becomes unhealthy", OutOfMemory: "runs out of memory", Killed: "is killed by a user",
		Refused: "is refused by the master", LaunchFailed: "can't be started by its own fault, as without its image",
		Blocked: "can't be started for [another reason](#when-a-launch-is-blocked)", BlockedTooLong: "… for a day, or ten minutes if attached",
		AgentFailed: "… such as a sick agent", Dropped: "never reaches its agent",
		Drained: "is ended by a drain or a shutdown", Evicted: "is evicted", Gone: "is missing on its agent",
		DrainedEarly: "… before its start", EvictedEarly: "… before its start", GoneEarly: "… before its start",
		Vanished: "ends with a power loss, a removed machine or its lease", Unknown: "has an unknown end",
	}
	cells := map[Action]string{
		Complete: "**done**", GiveUp: "**fails**", Retry: "retry", Requeue: "free retry", Replace: "replace", Relaunch: "launch again",
		retryLarger: "retry¹", retryIfLarger: "**fails**¹",
		requeueIfAgreed: "retry²", requeueIfRepeatable: "free retry³", requeueIfLarger: "retry⁴",
	}
	want := "| the task | " + strings.Join(columns[:], " | ") + " |\n" + strings.Repeat("|---", len(columns)+1) + "|\n"
	for cause, row := range table {
		want += "| " + rows[cause]
		for _, action := range row {
			want += " | " + cells[action]
		}
		want += " |\n"
	}
	if strings.Contains(want, "|  |") {
		t.Fatalf("a cell is empty, or this test lacks a name:\n%s", want)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(`(?m)^\| the task .*\n(\|.*\n)*`).FindString(string(text))
	if *update {
		if err := os.WriteFile(page, []byte(strings.Replace(string(text), got, want, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Errorf("%s is out of date; run this test with -update", page)
	}
}
