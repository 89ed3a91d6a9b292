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
	"mezzo/api/limits/ledger"
	"mezzo/api/wire/link"
	"mezzo/api/wire/preface"
	replica "mezzo/api/wire/replog"
)

// TestRPCGuard checks that every registered gRPC service has an entry in allowedCallers, that
// rpcGuard admits only the right kind of machine to each, and that a service without an entry admits
// nobody.
func TestRPCGuard(t *testing.T) {
	server, _ := newServers(fakeAgentLink{}, Deps{Replica: fakeReplica{}, State: denyingStateServer{}})
	for service := range server.GetServiceInfo() {
		if _, ok := allowedCallers[service]; !ok {
			t.Errorf("allowedCallers has no entry for %s", service)
		}
	}
	for _, row := range []struct {
		method  string
		kind    authority.Kind // of the caller's certificate; empty if it has none
		open    bool           // the master requires no certificates
		allowed bool
	}{
		{method: "/mezzo.link.v1.AgentLink/Attach", kind: authority.Agent, allowed: true},
		{method: "/mezzo.link.v1.AgentLink/Attach", kind: authority.Master, allowed: false},
		{method: "/mezzo.link.v1.AgentLink/Attach", allowed: false},
		{method: "/mezzo.link.v1.AgentLink/Attach", open: true, allowed: true},
		{method: "/" + replica.Replica_ServiceDesc.ServiceName + "/Exchange", kind: authority.Agent, allowed: false},
		{method: "/" + replica.Replica_ServiceDesc.ServiceName + "/Exchange", kind: authority.Master, allowed: true},
		{method: "/" + replica.State_ServiceDesc.ServiceName + "/Get", allowed: true}, // needs a token, not a certificate
		{method: "/new.Service/Call", kind: authority.Master, allowed: false},
	} {
		// gRPC shows handlers only a connection's peer address, so the master puts the identity from
		// the caller's certificate there. An agent's address is also wrapped in a ticket, which the
		// guard must unwrap.
		addr := channel.Addr{Machine: authority.Machine{Kind: row.kind, ID: "x"}}
		ctx := peer.NewContext(context.Background(), &peer.Peer{Addr: &ticket{Addr: addr}})
		if err := (rpcGuard{closedCluster: !row.open}).check(ctx, row.method); (err == nil) != row.allowed {
			t.Errorf("%q calls %s: got %v, want allowed = %t", row.kind, strings.TrimPrefix(row.method, "/"), err, row.allowed)
		}
	}
}

// denyingStateServer is a StateServer that rejects every caller.
type denyingStateServer struct {
	replica.UnimplementedStateServer
}

func (denyingStateServer) Attach(*ledger.Ledger) {}

func (denyingStateServer) Authenticate(context.Context) (string, error) {
	return "", status.Error(codes.PermissionDenied, "no token")
}

// TestUncertifiedCallersRejectedEarly checks that a caller without a certificate is rejected before
// it sends a message, and never enters the admission line, in which agents wait to register.
func TestUncertifiedCallersRejectedEarly(t *testing.T) {
	cfg := Config{IP: "127.0.0.1"}
	cfg.SetDefaults()
	m, err := New(cfg, Deps{
		Log: slog.New(slog.DiscardHandler), Replica: fakeReplica{}, State: denyingStateServer{},
		Channel: channel.Config{TLS: &tls.Config{}}, // enabling TLS makes the master require certificates
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error)
	go func() { ended <- m.Run(ctx) }()
	defer func() { cancel(); <-ended }()
	// Claim to be each kind of client in turn (preface.Mark). Open a stream but send no message: a
	// server that waited for one would not respond.
	for _, kind := range []preface.Kind{preface.Agent, preface.Replica, preface.Other} {
		conn, err := grpc.NewClient(m.Addr(), preface.Mark(kind), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		for _, method := range []string{
			link.AgentLink_Attach_FullMethodName, replica.Replica_Status_FullMethodName, replica.State_Fetch_FullMethodName,
		} {
			s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, method)
			if err == nil {
				err = s.RecvMsg(&replica.StatusReply{})
			}
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("%v calls %s: got %v, want PermissionDenied", kind, method, err)
			}
		}
		_ = conn.Close()
	}
	m.admitter.mu.Lock()
	defer m.admitter.mu.Unlock()
	if m.admitter.lastID != 0 { // incremented for every agent that asks for a registration slot
		t.Error("a caller without a certificate entered the admission line")
	}
}
