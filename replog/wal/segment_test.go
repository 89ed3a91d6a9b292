package wal

import "testing"

// TestIncompleteAtomicBatch scans a segment in which a marker announces an atomic batch of five
// records, but only one follows. The marker and that record are dropped as a torn write.
func TestIncompleteAtomicBatch(t *testing.T) {
	s := &segment{header: header{Base: headerBytes, Bytes: blockBytes}}
	data := make([]byte, headerBytes, blockBytes)
	for _, r := range []record{
		{Record: Record{Kind: kindAtomic, Position: 5}, synced: headerBytes}, // the marker; Position is the count
		{Record: Record{Kind: FirstState}, synced: headerBytes},
	} {
		data = r.append(data, s.seed(), int64(len(data)))
	}
	visited := 0
	err := s.scan(data[:blockBytes], func(int64, record) { visited++ })
	if want := int64(2 * recordHeaderBytes); err != nil || visited != 0 || s.Torn != want {
		t.Errorf("visited %d records, %d bytes torn, error %v; want none and %d", visited, s.Torn, err, want)
	}
}
