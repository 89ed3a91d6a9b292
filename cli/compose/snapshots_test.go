package compose

import (
	"fmt"
	"strings"
	"testing"
)

// TestSnapshotLines checks each form of the line on a volume.
func TestSnapshotLines(t *testing.T) {
	const file = "services: {db: {image: db, volumes: [\"data:/data\"]}}\nvolumes: {data: {x-mezzo: %s}}"
	for line, want := range map[string]string{
		"{snapshots: 1h}":                    "every 1h, keep 3,24h,7d,4w",
		"{snapshots: 2d}":                    "every 48h, keep 3,24h,7d,4w",
		"{snapshots: true}":                  "every 1h, keep 3,24h,7d,4w",
		"{snapshots: off}":                   "off",
		"{snapshots: false}":                 "off",
		"{snapshots: {keep: 5}}":             "every 1h, keep 5",
		"{snapshots: {keep: [24h, 6mo]}}":    "every 1h, keep 24h,6mo",
		"{snapshots: {failover: \"true\"}}":  "every 1h, keep 3,24h,7d,4w, failover",
		"{snapshots: {max_pause: 1m30s}}":    "every 1h, keep 3,24h,7d,4w, pause up to 1m30s",
		"{snapshots: 5}":                     `refused: "5" is not a duration`,
		"{snapshots: [1h]}":                  `refused: "[1h]" is not a duration`,
		"{snapshots: 10s}":                   "refused: every: 10s is out of range",
		"{snapshots: {keep: 6m}}":            `refused: keep: can't read "6m"`,
		"{snapshots: {keep: \"60h,60d\"}}":   "refused: keeps more than 100",
		"{snapshots: {evry: 1h}}":            "refused: did you mean every?",
		"{snapshots: {failover: sometimes}}": "refused: must be",
		"{snapshot: 1h}":                     "refused: did you mean snapshots?",
		"1h":                                 "refused: must be a mapping",
		"{snapshots: 1h}, driver_opts: {o: bind, device: /srv}": "refused: gets no snapshots",
	} {
		r, err := Load(t.Context(), Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: strings.NewReader(fmt.Sprintf(file, line))})
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		refusals := showNotes(r, Refused)
		if text, refused := strings.CutPrefix(want, "refused: "); refused && !strings.Contains(refusals, text) {
			t.Errorf("%s: the refusals are %q, want %q", line, refusals, text)
		} else if !refused && (refusals != "" || r.Project.Volumes[0].Snapshots.Describe() != want) {
			t.Errorf("%s: got %q and the refusals %q, want %q", line, r.Project.Volumes[0].Snapshots.Describe(), refusals, want)
		}
	}
}
