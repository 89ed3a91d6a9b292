package cli_test

import (
	"io"
	"net/http"
	"regexp"
	"testing"

	"mezzo/api/mesos/v1/master"
)

// TestVolumeStates checks what `mezzo volumes` shows of snapshots, moves and old copies. The real read API converts the
// scheduler's answer.
func TestVolumeStates(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE"}`)
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("GET /services/volumes", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"volumes": [
		 {"name": "good", "used_bytes": 2048, "protection": {"state": "protected", "last": {"time": "2020-01-01T00:00:00Z", "bytes": 1}}},
		 {"name": "late", "protection": {"state": "overdue", "message": "it is late", "error": "the bucket is full",
		   "last": {"time": "2020-01-01T00:00:00Z", "bytes": 1024}}},
		 {"name": "near", "protection": {"state": "at_risk", "last": {"time": "2020-01-01T00:00:00Z", "same_machine": true}}},
		 {"name": "odd", "pinned": true, "protection": {"state": "of a later release"}},
		 {"name": "plain", "protection": {"state": "unprotected"},
		  "transfer": {"kind": "move", "phase": "copying", "to": "host2", "done_bytes": 1, "total_bytes": 4},
		  "old_copies": [{"name": "plain@7", "host": "host3", "bytes": 3072, "set_aside": "2020-01-01T00:00:00Z", "newer": true}]}]}`)
	})
	r := c.run("volumes")
	for _, want := range []string{
		`good .* 2KiB +\d+\w+ ago `,
		`late .* 1KiB +overdue \(\d+\w+ ago\) .* it is late; last error: the bucket is full`,
		`near .* only on its own machine \(`,
		`odd .* unknown .* pinned: it stays in a drain`,
		`plain .* unprotected .* move to host2: copying \(25%\)`,
		`host3 +plain@7 .* old copy +3KiB .* has NEWER DATA than plain`,
	} {
		if !regexp.MustCompile(want).MatchString(r.stdout) {
			t.Errorf("no row matches %s: %v\n%s", want, r.err, r.stdout)
		}
	}
}
