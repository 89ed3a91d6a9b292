package link

import (
	"google.golang.org/grpc"

	"mezzo/internal/preface"
)

// windowBytes is how much a master may send before the agent reads it. It is fixed: to
// find a better one, gRPC would ping the master for most messages that arrive.
const windowBytes = 1 << 20

// DialOptions returns the options with which agents connect to masters, except for credentials.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		preface.Mark(preface.Agent),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessageBytes)),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
	}
}
