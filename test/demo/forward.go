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
	userOf := socket.Clients(owner)
	for _, port := range ports {
		addr := net.JoinHostPort("127.0.0.1", port)
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if err != nil {
			return fmt.Errorf("forward to the VM: %w", err)
		}
		context.AfterFunc(ctx, func() { l.Close() })
		go func() {
			for {
				from, err := l.Accept()
				if err != nil {
					return // the listener was closed
				}
				go func() {
					if userOf(from) == "" { // neither root nor the demo's user
						from.Close()
						return
					}
					proxyConn(ctx, from, node, addr)
				}()
			}
		}()
	}
	return nil
}

// proxyConn connects from to addr in the VM, and copies data both ways until either side closes or
// ctx is canceled.
func proxyConn(ctx context.Context, from net.Conn, node *cluster.Node, addr string) {
	defer from.Close()
	to, err := node.Dial(ctx, "tcp", addr)
	if err != nil {
		return
	}
	defer to.Close()
	done := make(chan struct{}, 2)
	pipe := func(dst, src net.Conn) { _, _ = io.Copy(dst, src); done <- struct{}{} }
	go pipe(to, from)
	go pipe(from, to)
	select {
	case <-done:
	case <-ctx.Done():
	}
}
