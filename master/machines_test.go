package master

import (
	"context"
	"crypto/tls"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/api/link"
	replica "mezzo/api/replog"
	"mezzo/internal/preface"
)

// TestMachines checks that allowedCallers lists every registered gRPC service, and that rpcGuard
// admits only the right kind of machine to each. It rejects unlisted services.
func TestMachines(t *testing.T) {
	all, _ := newServers(fakeAgentLink{}, Deps{Replica: fakeReplica{}, State: denyingStateServer{}})
	for service := range all.GetServiceInfo() {
		if _, ok := allowedCallers[service]; !ok {
			t.Errorf("allowedCallers has no entry for %s", service)
		}
	}
	for _, row := range []struct {
		method  string
		kind    authority.Kind
		open    bool // the master requires no certificates
		allowed bool
	}{
		{"/mezzo.link.v1.AgentLink/Attach", authority.Agent, false, true},
		{"/mezzo.link.v1.AgentLink/Attach", authority.Master, false, false},
		{"/mezzo.link.v1.AgentLink/Attach", "", false, false},
		{"/mezzo.link.v1.AgentLink/Attach", "", true, true},
		{"/" + replica.Replica_ServiceDesc.ServiceName + "/Exchange", authority.Agent, false, false},
		{"/" + replica.Replica_ServiceDesc.ServiceName + "/Exchange", authority.Master, false, true},
		{"/" + replica.State_ServiceDesc.ServiceName + "/Get", "", false, true},
		{"/new.Service/Call", authority.Master, false, false},
	} {
		addr := channel.Addr{Machine: authority.Machine{Kind: row.kind, ID: "x"}}
		ctx := peer.NewContext(context.Background(), &peer.Peer{Addr: &ticket{Addr: addr}})
		if err := (rpcGuard{secure: !row.open}).check(ctx, row.method); (err == nil) != row.allowed {
			t.Errorf("%q calls %s: %v", row.kind, strings.TrimPrefix(row.method, "/"), err)
		}
	}
}

// denyingStateServer is a StateServer that rejects every caller.
type denyingStateServer struct {
	replica.UnimplementedStateServer
}

func (denyingStateServer) Authenticate(context.Context) error {
	return status.Error(codes.PermissionDenied, "no token")
}

// TestStrangersCostNothing checks that a caller without a certificate is rejected before it sends a
// message, and never enters the agents' admission line (see door).
func TestStrangersCostNothing(t *testing.T) {
	cfg := Config{IP: "127.0.0.1"}
	cfg.SetDefaults()
	m, err := New(cfg, Deps{
		Log: slog.New(slog.DiscardHandler), Replica: fakeReplica{}, State: denyingStateServer{},
		Channel: channel.Config{TLS: &tls.Config{}},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error)
	go func() { ended <- m.Run(ctx) }()
	defer func() { cancel(); <-ended }()
	for kind, method := range map[preface.Kind]string{
		preface.Agent: link.AgentLink_Attach_FullMethodName, preface.Replica: replica.Replica_Status_FullMethodName,
		preface.Other: "/" + replica.State_ServiceDesc.ServiceName + "/" + replica.State_ServiceDesc.Methods[0].MethodName,
	} {
		conn, err := grpc.NewClient(m.Addr(), preface.Mark(kind), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, method)
		if err == nil {
			err = s.RecvMsg(&replica.StatusReply{})
		}
		if _ = conn.Close(); status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: %v", method, err)
		}
	}
	m.door.mu.Lock()
	defer m.door.mu.Unlock()
	if m.door.lastID != 0 {
		t.Error("a caller without a certificate entered the admission line")
	}
}
