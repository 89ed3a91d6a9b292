package channel_test

import (
	"log/slog"
	"net"
	"syscall"
	"testing"

	"mezzo/access/channel"
)

// flakyListener fails its first Accept with EMFILE (too many open files).
type flakyListener struct {
	net.Listener
	hasFailed bool
}

func (l *flakyListener) Accept() (net.Conn, error) {
	if !l.hasFailed {
		l.hasFailed = true
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

// TestListenerSurvivesFlood checks that the Listener keeps accepting connections after the process
// has temporarily run out of file descriptors, which any client can cause.
func TestListenerSurvivesFlood(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := channel.NewListener(&flakyListener{Listener: raw}, channel.Config{}, slog.New(slog.DiscardHandler))
	defer l.Close()
	client, err := net.Dial("tcp", raw.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	server.Close()
}
