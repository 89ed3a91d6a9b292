package replog

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/wire/features"
	"mezzo/replog/wal"
)

// kindFeatures is the kind of the WAL record that lists the format features of a log directory
// (kindState + 1 is kindInitialized).
const kindFeatures = kindState + 2

// readFeatures returns the features that a log directory uses. It fails if the directory requires a
// feature that this release does not know.
//
// Errors: errs.Unsupported; errs.Corrupt.
func readFeatures(dir string, report *wal.Report) (*features.Set, error) {
	stored := &features.Set{}
	if err := proto.Unmarshal(report.State[kindFeatures].Payload, stored); err != nil {
		return nil, fmt.Errorf("features of log %q: %w: %w", dir, err, errs.Corrupt)
	}
	return stored, features.Log.Check(stored, dir, "start the release that wrote it, or a newer one")
}

// declareFeatures records in the WAL which format features this release uses, so that other releases
// can tell whether they may open the directory (see package features). From then on, the previous
// release refuses the directory.
//
// Errors: those of readFeatures.
func declareFeatures(dir string, d Deps, w *wal.WAL, report *wal.Report) error {
	stored, err := readFeatures(dir, report)
	if err != nil {
		return err
	}
	// Keep declaring the features that this release does not know, because their data is still
	// there.
	set := features.Log.Merge(features.Log.Using(d.Release, features.Release04, features.Release05), stored)
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(set)
	if err != nil || bytes.Equal(encoded, report.State[kindFeatures].Payload) {
		return err
	}
	records := []wal.Record{{Kind: kindFeatures, Payload: encoded}}
	written := make(chan error, 1)
	if err := w.Append(records, true /* sync */, func(err error) { written <- err }); err != nil {
		return err
	}
	return <-written
}
