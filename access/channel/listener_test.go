package channel_test

import (
	"log/slog"
	"net"
	"syscall"
	"testing"

	"mezzo/access/channel"
)

// exhausted is a listener whose process has too many open files, once.
type exhausted struct {
	net.Listener
	recovered bool
}

func (l *exhausted) Accept() (net.Conn, error) {
	if !l.recovered {
		l.recovered = true
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

// TestListenerSurvivesFlood: a stranger who uses up all file descriptors does not end the server.
func TestListenerSurvivesFlood(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := channel.NewListener(&exhausted{Listener: raw}, channel.Config{}, slog.New(slog.DiscardHandler))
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
