package freezer

import (
	"slices"
	"testing"
)

// TestCandidates checks that only a container's own cgroup can be frozen. The lines are as in cgroups(7).
func TestCandidates(t *testing.T) {
	v2 := func(dir string) []string { return []string{"/sys/fs/cgroup/" + dir, "/sys/fs/cgroup/unified/" + dir} }
	for text, want := range map[string][]string{
		"0::/tasks/c1/ctr\n":                  v2("tasks/c1/ctr"),
		"0::/tasks/c1/ctr/init.scope\n":       v2("tasks/c1/ctr"),
		"0::/tasks/parent/c1/ctr\n":           v2("tasks/parent/c1/ctr"),
		"8:pids:/mezzo/c1\n0::/mezzo/c1\n":    append(v2("mezzo/c1"), "/sys/fs/cgroup/pids/mezzo/c1"),
		"0::/system.slice/ssh.service\n":      nil,
		"6:freezer:/mezzo/c1\n0::/mezzo/c10/": nil,
	} {
		if got := candidates(text, "c1"); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
