package replog

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/wire/features"
	api "mezzo/api/wire/replog"
	"mezzo/replog/wal"
)

// writeFeatures records in a stopped replica's directory which features its data uses, as a newer
// release would.
func writeFeatures(t *testing.T, dir string, s *features.Set) {
	t.Helper()
	b, err := proto.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	errc := make(chan error, 2)
	w, _, err := wal.Open(wal.Config{Dir: dir, Ensemble: walOwner}, wal.Deps{Fatal: func(err error) { errc <- err }})
	if err == nil {
		err = w.Append([]wal.Record{{Kind: kindFeatures, Payload: b}}, true, func(err error) { errc <- err })
	}
	if err = errors.Join(err, <-errc, w.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestFeaturesOfDirectory checks that a replica rejects a directory that requires an unknown
// feature, but opens a directory with an unknown optional feature and keeps that feature listed.
func TestFeaturesOfDirectory(t *testing.T) {
	e := newEnsemble(t, 1, Config{})
	e.elect()
	e.stop(0)
	dir := e.nodes[0].dir
	writeFeatures(t, dir, &features.Set{Release: "mezzo 9", Optional: []string{"indexes"}})
	e.start(0)
	e.elect()
	e.stop(0)
	r, err := Verify(dir)
	if err != nil || !strings.Contains(string(r.State[kindFeatures].Payload), "indexes") {
		t.Errorf("the optional feature is not listed any more: %v, %v", r, err)
	}
	writeFeatures(t, dir, &features.Set{Release: "mezzo 9", Required: []string{"packed-entries"}})
	_, err = e.open(0)
	if !errors.Is(err, errs.Unsupported) || !strings.Contains(err.Error(), dir+` requires the feature "packed-entries"`) {
		t.Errorf("a directory with an unknown feature that is required: %v", err)
	}
}

// TestUpgradeOfDirectory checks that a replica opens the directory of each earlier release, and replaces its mark.
func TestUpgradeOfDirectory(t *testing.T) {
	for _, earlier := range []*features.Set{
		{Release: "mezzo 0.2.0 (v0.2.0)"},
		{Release: "mezzo 0.3.0 (v0.3.0)", Required: []string{"release-0.3"}},
		{Release: "mezzo 0.4.0 (v0.4.0)", Required: []string{"release-0.4"}},
	} {
		dir := t.TempDir()
		if err := Create(dir, 1, [][]byte{[]byte("one")}); err != nil {
			t.Fatal(err)
		}
		writeFeatures(t, dir, earlier)
		log, err := Open(Config{Dir: dir, Addr: "127.0.0.1:1"}, Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
		if err == nil {
			err = log.Close()
		}
		report, verifyErr := Verify(dir)
		if verifyErr != nil {
			t.Fatal(verifyErr)
		}
		stored, _ := readFeatures(dir, report)
		if marks := strings.Join(stored.GetRequired(), " "); err != nil || !strings.HasSuffix(marks, features.Release05) {
			t.Errorf("%v: got %v and the marks %q", earlier, err, marks)
		}
	}
}

// TestFeaturesOfPeers checks that a replica rejects a peer that requires an unknown feature, and
// names the feature both in the stream's error and in its own status.
func TestFeaturesOfPeers(t *testing.T) {
	e := newEnsemble(t, 1, Config{})
	conn, err := grpc.NewClient("passthrough:///"+e.addrs[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// The features x and y are unknown too, but not required.
	for _, c := range []struct {
		set  *features.Set
		want string // a part of the error; empty for none
	}{
		{&features.Set{Optional: []string{"x"}, Understood: []string{"y"}}, ""},
		{&features.Set{Release: "mezzo 0.2.0 (v0.2.0)"}, "upgrade that machine"},
		{&features.Set{Required: []string{"packed-messages"}}, `the replica at "other:1" requires the feature "packed-messages"`},
	} {
		stream, err := api.NewReplicaClient(conn).Deliver(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		// A Hello (type 1) from an empty replica.
		m := &api.Message{Type: 1, From: make([]byte, 16), Ensemble: make([]byte, 16), Addr: "other:1", TickNanos: int64(e.cfg.Tick),
			Features: c.set}
		_ = stream.Send(m) // CloseAndRecv reports any error
		_, err = stream.CloseAndRecv()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: got %v, want %q", c.set, err, c.want)
		}
	}
	e.awaitStatus(0, "the problem to be shown", func(s *api.StatusReply) bool { return strings.Contains(s.GetProblem(), "packed-messages") })
}
