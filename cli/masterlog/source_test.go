package masterlog

import (
	"net"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	api "mezzo/api/wire/replog"
	"mezzo/replog/paxos"
)

// fakeReplica streams the entries from the requested position up to end-1, and then returns err.
type fakeReplica struct {
	api.UnimplementedReplicaServer
	end uint64
	err error
}

func (f fakeReplica) Read(r *api.ReadRequest, stream api.Replica_ReadServer) error {
	for position := r.GetFrom(); position < f.end; position++ {
		if err := stream.Send(&api.Entry{Position: position}); err != nil {
			return err
		}
	}
	return f.err
}

// TestReadResumes checks that each entry is read once if a replica fails in the middle of its stream.
func TestReadResumes(t *testing.T) {
	var source Online
	// The first replica fails after position 2. The second has all positions up to 4.
	for _, replica := range []fakeReplica{{end: 3, err: status.Error(codes.Unavailable, "stopping")}, {end: 5}} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		api.RegisterReplicaServer(server, replica)
		go func() { _ = server.Serve(l) }()
		t.Cleanup(server.Stop)
		source.Addrs = append(source.Addrs, l.Addr().String())
	}
	var got []uint64
	const from, toEnd = 1, 0 // an upper bound of 0 reads to the end of the log
	err := source.read(t.Context(), from, toEnd, func(e paxos.Entry, _ bool) error {
		got = append(got, e.Position)
		return nil
	})
	if want := []uint64{1, 2, 3, 4}; err != nil || !slices.Equal(got, want) {
		t.Errorf("read positions %v, %v; want %v", got, err, want)
	}
}
