package master

import (
	"google.golang.org/grpc"

	"mezzo/api/link"
	replica "mezzo/api/replog"
)

// Bounds for one connection of an agent: the memory that it takes while it is idle, and what it
// may send before the master reads it. With ten thousand agents each counts ten thousand times.
const (
	agentBufferBytes  = 4 << 10
	agentWindowBytes  = 1 << 20 // fixed, so that gRPC does not ping to measure a better one
	maxAgentStreams   = 16      // of one connection; an agent needs one
	maxRPCHeaderBytes = 64 << 10
)

// newServers returns the server for agents and other programs that use gRPC, and the one for
// the replicas of the log.
func newServers(agents link.AgentLinkServer, d Deps) (all, replicas *grpc.Server) {
	guard := grpc.InTapHandle(machinesOnly(d).tap)
	all = grpc.NewServer(guard,
		grpc.MaxRecvMsgSize(link.MaxMessageBytes), grpc.MaxSendMsgSize(link.MaxMessageBytes), grpc.MaxHeaderListSize(maxRPCHeaderBytes),
		grpc.MaxConcurrentStreams(maxAgentStreams), grpc.StaticStreamWindowSize(agentWindowBytes), grpc.StaticConnWindowSize(agentWindowBytes),
		grpc.ReadBufferSize(agentBufferBytes), grpc.WriteBufferSize(agentBufferBytes))
	link.RegisterAgentLinkServer(all, agents)
	replicas = grpc.NewServer(guard, grpc.MaxRecvMsgSize(replica.MaxMessageBytes), grpc.MaxHeaderListSize(maxRPCHeaderBytes))
	if d.Replica != nil {
		replica.RegisterReplicaServer(all, d.Replica)
		replica.RegisterReplicaServer(replicas, d.Replica)
	}
	if d.State != nil {
		replica.RegisterStateServer(all, d.State)
	}
	return all, replicas
}
