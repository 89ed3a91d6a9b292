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
// (kindState + 1 is kindInitialized). Releases that do not know this kind keep the record.
const kindFeatures = kindState + 2

// declareFeatures records in the WAL which format features this release uses, so that other releases
// can tell whether they may open the directory (see package features). It returns the version to use
// for state records. It fails if the directory requires a feature that this release does not know.
//
// Errors: errs.Unsupported.
func declareFeatures(dir, release string, w *wal.WAL, report *wal.Report) (version byte, err error) {
	storedSet, stored := &features.Set{}, report.State[kindFeatures].Payload
	if err := proto.Unmarshal(stored, storedSet); err != nil {
		return 0, fmt.Errorf("features of log %q: %w: %w", dir, err, errs.Corrupt)
	}
	if err := features.Log.Check(storedSet, dir, "start the release that wrote it, or a newer one"); err != nil {
		return 0, err
	}
	// Keep declaring the features that this release does not know, because their data is still
	// there.
	set := features.Log.Merge(features.Log.Using(release), storedSet)
	// The oldest releases ignore the features record, but reject a state record with any version
	// other than stateVersion. If they would do harm by ignoring a required feature, lock them out
	// with barredVersion.
	version = stateVersion
	if len(features.Log.NeedBarrier(set)) > 0 {
		version = barredVersion
	}
	if len(set.GetRequired())+len(set.GetOptional())+len(stored) == 0 {
		return version, nil // the original format needs no features record
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(set)
	if err != nil || bytes.Equal(encoded, stored) {
		return version, err
	}
	records := []wal.Record{{Kind: kindFeatures, Payload: encoded}}
	// If the version has changed, rewrite the state record, whose first byte is the version.
	if state, ok := report.State[kindState]; ok && len(state.Payload) > 0 && state.Payload[0] != version {
		state.Payload = append([]byte{version}, state.Payload[1:]...)
		records = append(records, state)
	}
	written := make(chan error, 1)
	if err := w.Append(records, true /* sync */, func(err error) { written <- err }); err != nil {
		return 0, err
	}
	return version, <-written
}
