package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// serial is a connection to guest/serial-agent.sh, which runs the shell commands that it reads from
// the guest's second serial port. Unlike SSH, it works before the network is configured.
// The script prints "agent-ready" when it starts, and "agent-rc CODE" after each command.
type serial struct {
	conn net.Conn
	in   *bufio.Reader
}

// dialSerial connects to serial-agent.sh in the virtual machine m, retrying while QEMU starts. The connection is
// closed when ctx is done.
func dialSerial(ctx context.Context, m machine) (*serial, error) {
	conn, err := dialUnix(ctx, m.path("serial"))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return &serial{conn: conn, in: bufio.NewReader(conn)}, nil
}

func (s *serial) close() { s.conn.Close() }

// ready waits until the guest has booted.
func (s *serial) ready(timeout time.Duration) error {
	_, _, err := s.expect("agent-ready", timeout)
	return err
}

// send starts a shell command line on the guest.
func (s *serial) send(line string) error {
	if _, err := io.WriteString(s.conn, line+"\n"); err != nil {
		return fmt.Errorf("serial: %w", err)
	}
	return nil
}

// run runs a shell command line on the guest. A nonzero exit code is an error.
func (s *serial) run(line string, timeout time.Duration) error {
	if err := s.send(line); err != nil {
		return err
	}
	rc, output, err := s.expect("agent-rc ", timeout)
	if err != nil {
		return err
	}
	if rc != "0" {
		return fmt.Errorf("serial: %q: exit code %s: %s", line, rc, output)
	}
	return nil
}

// expect reads until a line begins with prefix. It returns the rest of that line, and
// the output before it.
func (s *serial) expect(prefix string, timeout time.Duration) (rest, before string, err error) {
	if err := s.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return "", "", err
	}
	var b strings.Builder
	for {
		line, err := s.in.ReadString('\n')
		if err != nil {
			return "", "", fmt.Errorf("serial: waiting for %q: %w", prefix, err)
		}
		line = strings.TrimRight(line, "\r\n")
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			return rest, b.String(), nil
		}
		b.WriteString(line + "\n")
	}
}
