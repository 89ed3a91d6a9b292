package testenv

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// claims keeps the garbage collector from closing the sockets that claim ports.
var claims sync.Map

// FreePort returns a TCP port that nothing uses, on any IPv4 address. A test can give it to a daemon, or treat it as dead. The port stays
// free while the daemon starts, restarts or is down: the kernel does not pick it for a connection or a listener, and no other call of
// FreePort, in any process, returns it before this process ends. FreePort panics if it finds none.
func FreePort() string {
	first, count := portsForTests()
	for range 1000 {
		number := first + rand.IntN(count) //nolint:forbidigo // no seed could replay which ports are free
		port := strconv.Itoa(number)
		claim, err := net.Listen("unix", "@mezzo-test-port-"+port)
		if err != nil {
			continue
		}
		claims.Store(port, claim)
		if canBind(number) {
			return port
		}
	}
	panic("no free port")
}

// portsForTests returns a range of ports from which the kernel picks none. It prefers one below the ports that agents offer by default.
func portsForTests() (first, count int) {
	low, high := 32768, 65535 // where the file is missing
	if text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(string(text), &low, &high)
	}
	for _, r := range [][2]int{{10000, 19999}, {1024, 19999}, {high + 1, 65535}} {
		if r[0] <= high {
			r[1] = min(r[1], low-1)
		}
		if count := r[1] - r[0] + 1; count >= 500 {
			return r[0], count
		}
	}
	panic(fmt.Sprintf("the kernel picks the ports %d to %d, which leaves too few for tests: "+
		"run `sysctl net.ipv4.ip_local_port_range='32768 60999'`", low, high))
}

// canBind reports whether a daemon could listen on a port of all IPv4 addresses.
// It holds ForkLock, so that no child inherits the socket.
func canBind(port int) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return false
	}
	defer syscall.Close(fd)
	return syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) == nil &&
		syscall.Bind(fd, &syscall.SockaddrInet4{Port: port}) == nil
}

// FreeAddr returns the loopback address with a port of FreePort.
func FreeAddr() string { return "127.0.0.1:" + FreePort() }

// Listen listens on FreeAddr until the test ends. Use it if the test closes the listener earlier, and relies on the address being dead.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", FreeAddr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// NewServer is like httptest.NewServer, but the server's address stays dead after Close. The caller closes the server.
func NewServer(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	s := &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: h}}
	s.Start()
	return s
}
