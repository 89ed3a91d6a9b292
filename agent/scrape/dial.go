package scrape

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/vishvananda/netlink"

	"mezzo/agent/traffic/listeners"
	"mezzo/containerizer"
	"mezzo/internal/setns"
	"mezzo/internal/tasktool"
)

// InOwnNetwork returns the Dial for a task that is alone in the network namespace at path. It tries the same addresses as
// `mezzo port-forward`, so the task may listen only on localhost, and may be in an internal network.
func InOwnNetwork(path string) Dial {
	return func(ctx context.Context, port string) (conn net.Conn, err error) {
		err = setns.Network(path, func() (err error) {
			// Not liveness.Dial: it connects in other goroutines, which are in the agent's namespace.
			conn, err = tasktool.DialOwnPort(ctx, new(net.Dialer).DialContext, port)
			return err
		})
		return conn, err
	}
}

// InSharedNetwork returns the Dial for a task on the host's network, whose first process is pid. The task's labels may name any port
// of the machine, so it connects only if all sockets that listen on the port belong to the task's processes.
func InSharedNetwork(pid uint32) Dial {
	path := fmt.Sprintf("/proc/%d/ns/net", pid)
	return func(ctx context.Context, port string) (net.Conn, error) {
		if err := checkOwner(path, pid, port); err != nil {
			return nil, err
		}
		conn, err := InOwnNetwork(path)(ctx, port)
		if err != nil {
			return nil, err
		}
		if err := checkOwner(path, pid, port); err != nil { // another program may have taken the port meanwhile
			conn.Close()
			return nil, err
		}
		if !endsHere(path, conn) {
			conn.Close()
			return nil, fmt.Errorf("the machine forwards port %s to another task", port)
		}
		return conn, nil
	}
}

// checkOwner returns an error unless pid or its descendants, and nobody else, listen on a port in the network namespace at path.
func checkOwner(path string, pid uint32, port string) error {
	sockets, err := listeners.Read(path, false /* withUDP */)
	if err != nil {
		return err
	}
	var inodes []uint32
	for _, s := range sockets {
		if strconv.Itoa(int(s.Addr.Port())) == port {
			inodes = append(inodes, s.Inode)
		}
	}
	if len(inodes) == 0 || !containerizer.HasSockets(pid, inodes) { // one message, which says nothing about the machine's other ports
		return fmt.Errorf("the task does not listen on port %s, or shares it with another program", port)
	}
	return nil
}

// endsHere reports whether the far end of conn is in the network namespace at path. A published port needs no listening socket,
// because the kernel rewrites the destination. It never does that for a loopback address.
func endsHere(path string, conn net.Conn) bool {
	if conn.RemoteAddr().(*net.TCPAddr).IP.IsLoopback() {
		return true
	}
	err := setns.Network(path, func() error {
		_, err := netlink.SocketGet(conn.RemoteAddr(), conn.LocalAddr())
		return err
	})
	return err == nil
}
