package wal

import "testing"

// TestIncompleteAtomicBatch scans a segment in which a marker announces an atomic batch of five
// records, but only one follows. Normally the marker and that record are dropped as a torn write.
// They are kept if a mezzo release without atomic batches has since appended another record.
func TestIncompleteAtomicBatch(t *testing.T) {
	torn := []record{
		{Record: Record{Kind: kindAtomic, Position: 5}, synced: headerBytes}, // the marker; Position is the count
		{Record: Record{Kind: FirstState}, synced: headerBytes},
	}
	// The synced field of this record shows that both torn records were durable when it was written.
	later := record{Record: Record{Kind: FirstKind}, synced: headerBytes + 2*recordHeaderBytes}
	for name, tc := range map[string]struct {
		records     []record
		wantVisited int
		wantTorn    int64
	}{
		"at the end of the log": {records: torn, wantTorn: 2 * recordHeaderBytes},
		"before a later append": {records: append(torn, later), wantVisited: 3},
	} {
		s := &segment{header: header{Base: headerBytes, Bytes: blockBytes}}
		data := make([]byte, headerBytes, blockBytes)
		for _, r := range tc.records {
			data = r.append(data, s.seed(), int64(len(data)))
		}
		visited := 0
		err := s.scan(data[:blockBytes], func(int64, record) { visited++ })
		if err != nil || visited != tc.wantVisited || s.Torn != tc.wantTorn {
			t.Errorf("%s: visited %d records, %d bytes torn, error %v; want %d and %d", name, visited, s.Torn, err, tc.wantVisited, tc.wantTorn)
		}
	}
}
