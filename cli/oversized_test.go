package cli_test

import (
	"strings"
	"testing"
)

// TestOversized checks that each suggestion can be pasted, and keeps the limits.
func TestOversized(t *testing.T) {
	c := newCluster(t)
	c.oversized = `{"too_little_data": 2, "oversized": [
		{"team": "shop", "project": "blog", "name": "web", "days": 8, "reserved": {"cpus": 2, "mem_mb": 4096},
			"used": {"cpus": 0.18, "mem_mb": 320}, "suggested": {"cpus": 0.24, "mem_mb": 416},
			"cpu_hours_per_day": 84.48, "gib_hours_per_day": 172.5},
		{"team": "shop", "name": "render", "days": 1, "runs": 120, "reserved": {"cpus": 0, "mem_mb": 8192, "mem_limit_mb": 8192},
			"used": {"cpus": 0.98, "mem_mb": 512}, "suggested": {"cpus": 0, "mem_mb": 704, "mem_limit_mb": 8192}, "gib_hours_per_day": 14.6}]}`
	r := c.run("team", "usage", "--oversized")
	for _, want := range []string{
		"blog/web", "0.18 of 2", `reservations: {cpus: "0.24", memory: 416M}`, "120 runs", "GiB-h    --mem 704 --mem-limit 8192\n",
	} {
		if !strings.Contains(r.stdout, want) {
			t.Errorf("the list lacks %q: %v\n%s", want, r.err, r.stdout)
		}
	}
	if !strings.Contains(r.stderr, "2 more have too little data") {
		t.Errorf("the list does not say what it leaves out:\n%s", r.stderr)
	}
	if r := c.run("team", "usage", "--oversized", "--from", "2026-01-01"); r.err == nil {
		t.Error("--from is ignored")
	}
}
