package replog

import (
	"os"
	"slices"
	"strings"
	"testing"

	api "mezzo/api/wire/replog"
	"mezzo/internal/testenv"
)

// Two of three replicas go back to copies of their disks, and run without the third. Neither the third's longer log nor its
// higher ballot may reach them.
func TestThirdReplicaAfterTwoWereRestored(t *testing.T) {
	for name, elections := range map[string]int{"lost within a term": 0, "lost with elections": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEnsemble(t, 3, Config{})
			leader, term := e.elect()
			end := appendAll(t, term, "before")
			restored, third := []int{leader, (leader + 1) % 3}, (leader+2)%3
			copies := map[int]string{}
			for _, i := range restored {
				contents(t, e.nodes[i].log, end)
				copies[i] = t.TempDir()
				if err := os.CopyFS(copies[i], os.DirFS(e.nodes[i].dir)); err != nil {
					t.Fatal(err)
				}
			}
			for range elections {
				_ = term.Resign(t.Context())
				_, term = e.elect()
			}
			contents(t, e.nodes[third].log, appendAll(t, term, slices.Repeat([]string{"lost"}, 20)...))
			for i := range e.nodes {
				e.stop(i)
			}

			for i, dir := range copies {
				e.nodes[i].dir = dir
				e.start(i)
			}
			leader, term = e.elect()
			appendAll(t, term, "newer")
			e.start(third)
			go func(l *Log) { _, _ = l.Elect(t.Context()) }(e.nodes[third].log)
			for _, i := range []int{third, leader} {
				e.awaitStatus(i, "a refusal that names the way out", func(s *api.StatusReply) bool {
					return strings.Contains(s.GetProblem(), "mezzo admin replog recover")
				})
			}

			// With an empty directory it joins, and all have the same log.
			e.stop(third)
			e.nodes[third].dir = t.TempDir()
			e.start(third)
			end = appendAll(t, term, "last")
			want := contents(t, e.nodes[leader].log, end)
			if len(want) != 3 || !strings.HasSuffix(want[1], "newer") {
				t.Errorf("the leader reads %q", want)
			}
			for _, n := range e.nodes {
				if got := contents(t, n.log, end); !slices.Equal(got, want) {
					t.Errorf("%s reads %q, want %q", n.addr, got, want)
				}
			}
			testenv.Until(t, "the leader no longer reports the refusal", func() bool {
				s, err := e.nodes[leader].log.Status(t.Context())
				return err == nil && s.GetProblem() == ""
			})
		})
	}
}
