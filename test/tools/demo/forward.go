package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"

	"mezzo/access/socket"
	"mezzo/test/e2e/cluster"
)

// forward proxies ports on this machine's loopback interface to the same loopback ports in the VM
// node, until ctx is canceled. Inside the VM, every forwarded connection appears to come from root
// and needs no login, so forward admits only root and the user who runs the demo.
func forward(ctx context.Context, node *cluster.Node, ports ...string) error {
	owner := -1 // UID of the user who ran sudo, if any
	if id, err := strconv.Atoi(os.Getenv("SUDO_UID")); err == nil {
		owner = id
	}
	trustedUserOf := socket.Clients(owner)
	for _, port := range ports {
		addr := net.JoinHostPort("127.0.0.1", port)
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if err != nil {
			return fmt.Errorf("forward to the VM: %w", err)
		}
		context.AfterFunc(ctx, func() { l.Close() })
		go func() {
			for {
				client, err := l.Accept()
				if err != nil {
					return // the listener was closed
				}
				go func() {
					if trustedUserOf(client) == "" { // neither root nor the demo's user
						client.Close()
						return
					}
					proxyConn(ctx, client, node, addr)
				}()
			}
		}()
	}
	return nil
}

// proxyConn dials addr in the VM, and copies data between that connection and the client until
// either side closes or ctx is canceled.
func proxyConn(ctx context.Context, client net.Conn, node *cluster.Node, addr string) {
	defer client.Close()
	server, err := node.Dial(ctx, "tcp", addr)
	if err != nil {
		return
	}
	defer server.Close()
	done := make(chan struct{}, 2)
	pipe := func(dst, src net.Conn) { _, _ = io.Copy(dst, src); done <- struct{}{} }
	go pipe(server, client)
	go pipe(client, server)
	select {
	case <-done:
	case <-ctx.Done():
	}
}
