package replog

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/features"
	"mezzo/replog/wal"
)

// kindFeatures is the kind of the WAL record that lists the format features of a log directory
// (kindState + 1 is kindInitialized).
const kindFeatures = kindState + 2

// declareFeatures records in the WAL which format features this release uses, so that other releases
// can tell whether they may open the directory (see package features). It fails if the directory
// requires a feature that this release does not know.
//
// Errors: errs.Unsupported.
func declareFeatures(dir, release string, w *wal.WAL, report *wal.Report) error {
	storedSet, stored := &features.Set{}, report.State[kindFeatures].Payload
	if err := proto.Unmarshal(stored, storedSet); err != nil {
		return fmt.Errorf("features of log %q: %w: %w", dir, err, errs.Corrupt)
	}
	if err := features.Log.Check(storedSet, dir, "start the release that wrote it, or a newer one"); err != nil {
		return err
	}
	// Keep declaring the features that this release does not know, because their data is still
	// there.
	set := features.Log.Merge(features.Log.Using(release), storedSet)
	if len(set.GetRequired())+len(set.GetOptional())+len(stored) == 0 {
		return nil // the original format needs no features record
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(set)
	if err != nil || bytes.Equal(encoded, stored) {
		return err
	}
	records := []wal.Record{{Kind: kindFeatures, Payload: encoded}}
	written := make(chan error, 1)
	if err := w.Append(records, true /* sync */, func(err error) { written <- err }); err != nil {
		return err
	}
	return <-written
}
