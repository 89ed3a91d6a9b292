package replog

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/features"
	api "mezzo/api/replog"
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

// TestFeaturesOfPeers checks that a replica rejects a peer that requires an unknown feature, and
// names the feature both in the stream's error and in its own status.
func TestFeaturesOfPeers(t *testing.T) {
	e := newEnsemble(t, 1, Config{})
	conn, err := grpc.NewClient("passthrough:///"+e.addrs[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, compatible := range []bool{true, false} {
		stream, err := api.NewReplicaClient(conn).Deliver(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		// A Hello (type 1) from an empty replica. The features x and y are unknown too, but not
		// required.
		m := &api.Message{Type: 1, From: make([]byte, 16), Ensemble: make([]byte, 16), Addr: "other:1", TickNanos: int64(e.cfg.Tick),
			Features: &features.Set{Optional: []string{"x"}, Understood: []string{"y"}}}
		if !compatible {
			m.Features.Required = []string{"packed-messages"}
		}
		_ = stream.Send(m) // CloseAndRecv reports any error
		_, err = stream.CloseAndRecv()
		const want = `the replica at "other:1" requires the feature "packed-messages"`
		switch {
		case compatible && err != nil:
			t.Errorf("compatible peer was rejected: %v", err)
		case !compatible && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("incompatible peer: got %v, want an error containing %q", err, want)
		}
	}
	e.awaitStatus(0, "the problem to be shown", func(s *api.StatusReply) bool { return strings.Contains(s.GetProblem(), "packed-messages") })
}
