package examine

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/reasons"
	"mezzo/doctor"
	"mezzo/internal/liveness"
)

const (
	// connectTime and deliveryTime depend only on kernels, and allow for two lost packets. answerTime allows for a
	// busy daemon.
	connectTime  = 4 * time.Second
	deliveryTime = 4 * time.Second
	answerTime   = 10 * time.Second
	// paddingBytes fills at least one packet, also with jumbo frames.
	paddingBytes = 10_000
)

// Probe tries whether small and large packets reach the daemons at these addresses, all at the same time.
func Probe(ctx context.Context, addrs []string) []doctor.Path { return probeAll(ctx, addrs, false) }

// probeAll is Probe. With withClock, it also reads the clocks of closed daemons, which takes a TLS handshake.
func probeAll(ctx context.Context, addrs []string, withClock bool) []doctor.Path {
	paths := make([]doctor.Path, len(addrs))
	var group sync.WaitGroup
	for i, addr := range addrs {
		group.Go(func() { paths[i] = probe(ctx, addr, withClock) })
	}
	group.Wait()
	return paths
}

func probe(ctx context.Context, addr string, withClock bool) doctor.Path {
	p := doctor.Path{To: addr, Reach: doctor.Reached}
	a, err := ask(ctx, addr, "/health", nil)
	switch {
	case !a.connected:
		p.Reach, p.Error = doctor.NoConnect, err.Error()
	case err != nil:
		p.Reach, p.Error = doctor.NoAnswer, err.Error()
	case losesLargePackets(ctx, addr):
		p.Reach = doctor.SmallsOnly
	case withClock && a.offset == nil:
		// A machine that has not joined can't verify the master. It sends no secret, and only prints the time that it learns.
		a, _ = ask(ctx, addr, "/health", &tls.Config{InsecureSkipVerify: true})
	}
	p.Offset = a.offset
	return p
}

// connect opens a connection that ends with ctx. Its errors are short, and name no address.
func connect(ctx context.Context, addr string) (net.Conn, error) {
	dialCtx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	conn, err := liveness.Dial(dialCtx, "tcp", addr)
	if err == nil {
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		return conn, nil
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return nil, errno
	}
	if _, isName := errors.AsType[*net.DNSError](err); !isName && errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("no connection within %v", connectTime)
	}
	return nil, err
}

// answer is the result of a request. A closed daemon refuses plain HTTP, which is an answer too.
type answer struct {
	connected bool
	role      doctor.Role // only /help has it
	reason    reasons.Code
	offset    *doctor.Offset
}

var errSilent = fmt.Errorf("connected, but no answer within %v", answerTime)

// ask requests a path, over TLS unless secure is nil.
func ask(ctx context.Context, addr, path string, secure *tls.Config) (a answer, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := connect(ctx, addr)
	if err != nil {
		return a, err
	}
	a.connected = true
	if secure != nil {
		conn = tls.Client(conn, secure)
	}
	asked := time.Now()
	_ = conn.SetDeadline(asked.Add(answerTime))                                                       // the read reports any error
	_, _ = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", path) // the same
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 4<<10)), nil)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return a, errSilent
	}
	if err != nil {
		return a, errors.New("the answer is not HTTP")
	}
	defer resp.Body.Close()
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		a.offset = doctor.OffsetOf(asked, date.Add(time.Second), date, time.Now())
	}
	a.role = doctor.Role(resp.Header.Get(discovery.DaemonHeader))
	a.reason = reasons.Code(resp.Header.Get(reasons.Header))
	return a, nil
}

// losesLargePackets sends a long request, and reports whether the other machine's kernel fails to acknowledge it.
func losesLargePackets(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := connect(ctx, addr)
	if err != nil {
		return false
	}
	_ = conn.SetDeadline(time.Now().Add(deliveryTime)) // the read reports any error
	_, _ = fmt.Fprintf(conn, "GET /health HTTP/1.1\r\nHost: localhost\r\nPadding: %s\r\n\r\n", strings.Repeat("x", paddingBytes))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	unacknowledged := 0
	if raw, err := conn.(syscall.Conn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { unacknowledged, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }) // 0 if it fails
	}
	return unacknowledged > 0
}

// listenerAt finds out what has a port of this machine.
func listenerAt(ctx context.Context, addr string, role doctor.Role) doctor.Listener {
	a, err := ask(ctx, addr, "/help", nil)
	switch {
	case !a.connected:
		return doctor.NoListener
	case errors.Is(err, errSilent):
		return doctor.Frozen
	case a.role == role, a.reason == reasons.TLSRequired:
		return doctor.Ours
	}
	return doctor.Other
}
