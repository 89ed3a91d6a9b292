package master

import (
	"mime"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"

	"mezzo/api/wire/link"
	replica "mezzo/api/wire/replog"
	"mezzo/internal/liveness/rpc"
)

// Per-connection limits for agents. They bound the memory of an idle connection, and the data that
// an agent may send before the master reads it. Keep them small: a master may have ten thousand such
// connections.
const (
	agentBufferBytes  = 1 << 10  // for reading; TLS has a buffer of its own
	agentWriteBytes   = 16 << 10 // one TLS record; a connection has this buffer only while it writes
	agentWindowBytes  = 1 << 20  // fixed, so that gRPC sends no pings to tune the flow-control window
	maxAgentStreams   = 16       // per connection; an agent needs one
	maxRPCHeaderBytes = 64 << 10
)

// replicaWindowBytes lets a leader send all its entries at once. With gRPC's initial 64 KiB, the heartbeats behind a large
// entry would wait for several round trips between two busy processes.
const replicaWindowBytes = 16 << 20

// newServers returns the master's two gRPC servers, which share one TCP port. The first offers every
// service, to agents and other clients. The second gets the connections that identify themselves as
// coming from another replica of the log, and has none of the small limits for agents.
func newServers(agents link.AgentLinkServer, d Deps) (all, replicas *grpc.Server) {
	// The guard authenticates each call before its message is read.
	guard := grpc.InTapHandle(newRPCGuard(d).tap)
	all = rpc.NewServer(guard, grpc.ChainUnaryInterceptor(limitStateHandlers(d.State)),
		grpc.MaxRecvMsgSize(link.MaxMessageBytes), grpc.MaxSendMsgSize(link.MaxMessageBytes), grpc.MaxHeaderListSize(maxRPCHeaderBytes),
		grpc.MaxConcurrentStreams(maxAgentStreams), grpc.StaticStreamWindowSize(agentWindowBytes), grpc.StaticConnWindowSize(agentWindowBytes),
		grpc.ReadBufferSize(agentBufferBytes), grpc.WriteBufferSize(agentWriteBytes),
		grpc.ForceServerCodecV2(exactCodec{encoding.GetCodecV2(grpcproto.Name)}))
	link.RegisterAgentLinkServer(all, agents)
	replicas = rpc.NewServer(guard, grpc.MaxRecvMsgSize(replica.MaxMessageBytes), grpc.MaxHeaderListSize(maxRPCHeaderBytes),
		grpc.StaticStreamWindowSize(replicaWindowBytes), grpc.StaticConnWindowSize(replicaWindowBytes))
	if d.Replica != nil {
		replica.RegisterReplicaServer(all, d.Replica)
		replica.RegisterReplicaServer(replicas, d.Replica)
	}
	if d.State != nil { // serves the log's variables to other programs
		replica.RegisterStateServer(all, d.State)
	}
	return all, replicas
}

// ServeHTTP implements http.Handler: it serves the HTTP API, and gRPC.
func (m *Master) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if isGRPC(r) && m.variables != nil && isStateCall(r.URL.Path) {
		m.variables.ServeHTTP(w, r)
		return
	}
	if isGRPC(r) {
		m.grpc.ServeHTTP(w, r)
		return
	}
	m.supervisedAPI.ServeHTTP(w, r)
}

// isGRPC reports whether r is a gRPC call.
func isGRPC(r *http.Request) bool {
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return r.ProtoMajor == 2 && (kind == "application/grpc" || kind == "application/grpc+proto")
}
