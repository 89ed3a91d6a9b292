package commands

import (
	"regexp"
	"strings"
	"testing"

	"mezzo/test/harness/native"
)

// testLogOrder checks that the commands show stdout and stderr as one log. It is part of TestCommands.
func testLogOrder(t *testing.T, c *native.Cluster) {
	// The task waits until each line is in its file, because the order of two pipes is that of their arrival.
	script := `cd $MESOS_SANDBOX; for i in 1 2 3 4; do
		if [ $((i%2)) = 1 ]; then echo line$i >&2; else echo line$i; fi
		until grep -q line$i stdout stderr; do sleep 0.01; done; sleep 0.01
	done`
	if r := run(t, c, "run", "-q", "--name=ordered", "--image="+c.Image, "--", "sh", "-c", script); r.stdout != "line2\nline4\n" {
		t.Fatalf("run: %+v", r)
	}
	logs := func(flags ...string) string {
		return run(t, c, append([]string{"logs", "-o", "json", "ordered"}, flags...)...).stdout
	}
	times := regexp.MustCompile(`"time":"([^"]+)"`).FindAllStringSubmatch(logs("-t"), -1)
	if len(times) != 4 {
		t.Fatalf("the times are %v", times)
	}
	for flags, want := range map[string]string{
		"": "err 1 out 2 err 3 out 4", "-t -f": "err 1 out 2 err 3 out 4", "--tail=1": "out 4", "--tail=2": "err 3 out 4", "--tail=0": "",
		"--since=" + times[1][1]: "out 2 err 3 out 4",
	} {
		var got []string
		for _, m := range regexp.MustCompile(`"std(...)","line":"line(.)"`).FindAllStringSubmatch(logs(strings.Fields(flags)...), -1) {
			got = append(got, m[1:]...)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("logs %s: got %v, want %s", flags, got, want)
		}
	}
}
