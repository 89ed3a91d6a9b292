package master

// Goal: only machines of the cluster reach the services of machines, and a service that
// somebody adds is refused until callers has it. Method: contexts as gRPC makes them.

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

func TestMachines(t *testing.T) {
	all, _ := newServers(welcoming{}, Deps{Replica: answering{}, State: noTokens{}})
	for service := range all.GetServiceInfo() {
		if _, ok := callers[service]; !ok {
			t.Errorf("callers has no %s", service)
		}
	}
	for _, row := range []struct {
		method string
		kind   authority.Kind
		open   bool // the master speaks in clear text
		may    bool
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
		ctx := peer.NewContext(context.Background(), &peer.Peer{Addr: &pass{Addr: addr}})
		if err := (machines{secure: !row.open}).check(ctx, row.method); (err == nil) != row.may {
			t.Errorf("%q calls %s: %v", row.kind, strings.TrimPrefix(row.method, "/"), err)
		}
	}
}

// noTokens is a StateServer that knows no caller.
type noTokens struct {
	replica.UnimplementedStateServer
}

func (noTokens) Authenticate(context.Context) error {
	return status.Error(codes.PermissionDenied, "no token")
}

// TestStrangersCostNothing: a caller without a certificate is refused before it has sent its message, and takes
// no place at the door.
func TestStrangersCostNothing(t *testing.T) {
	cfg := Config{IP: "127.0.0.1"}
	cfg.SetDefaults()
	m, err := New(cfg, Deps{
		Log: slog.New(slog.DiscardHandler), Replica: answering{}, State: noTokens{}, Channel: channel.Config{TLS: &tls.Config{}},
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
	if m.door.last != 0 {
		t.Error("a stranger went through the door")
	}
}
