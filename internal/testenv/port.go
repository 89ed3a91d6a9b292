package testenv

import (
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// claims keeps the garbage collector from closing the sockets that claim ports.
var claims sync.Map

// FreePort returns a TCP port for a daemon. The port stays free while the daemon starts or restarts: it lies below
// those that the kernel gives to connections, and no other process gets it from FreePort before this one ends.
// FreePort panics if it finds none.
func FreePort() string {
	for range 1000 {
		port := strconv.Itoa(10000 + rand.IntN(10000)) //nolint:forbidigo // no seed could replay which ports are free
		claim, err := net.Listen("unix", "@mezzo-test-port-"+port)
		if err != nil {
			continue
		}
		claims.Store(port, claim)
		// Connect instead of listening: a child that is being forked would hold a copy of the listener for a moment.
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return port
		}
		conn.Close()
	}
	panic("no free port")
}
