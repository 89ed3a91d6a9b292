package shim

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// consoleTimeout bounds the wait for a terminal that the runtime has normally sent before its exit.
const consoleTimeout = time.Minute

// spawnWithTerminal is like spawn for a process with a terminal, whose master it returns too. If it returns a process and an error, the
// caller must kill that process.
//
// Source: runc's guide to terminals, "Detached New Terminal".
func (r *ociRuntime) spawnWithTerminal(c call) (_ *child, master *os.File, _ error) {
	socket := filepath.Join(filepath.Dir(r.group), rand.Text()+".tty") // a path in the bundle would be too long for a socket
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, nil, err
	}
	defer listener.Close()
	c.args = slices.Insert(c.args, 1, "--console-socket", socket)
	process, err := r.spawn(c)
	if err != nil {
		return nil, nil, err
	}
	if master, err = receiveFile(listener); err != nil {
		return process, nil, fmt.Errorf("receive the terminal from the OCI runtime: %w", err)
	}
	return process, master, nil
}

// receiveFile accepts a connection, and returns the one descriptor that arrives on it, as a non-blocking file.
func receiveFile(listener *net.UnixListener) (*os.File, error) {
	deadline := time.Now().Add(consoleTimeout)
	_ = listener.SetDeadline(deadline) // fails only if it is closed
	conn, err := listener.AcceptUnix()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(deadline)
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, unix.PathMax), control)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) == 0 {
		return nil, errors.Join(errors.New("the message has no descriptor"), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) == 0 {
		return nil, errors.Join(errors.New("the message has no descriptor"), err)
	}
	for _, extra := range fds[1:] {
		unix.Close(extra)
	}
	if err := unix.SetNonblock(fds[0], true); err != nil {
		return nil, errors.Join(err, unix.Close(fds[0]))
	}
	return os.NewFile(uintptr(fds[0]), "terminal"), nil
}

// control calls f with the descriptor of file. Unlike File.Fd, it is safe while another goroutine closes the file.
func control(file *os.File, f func(fd int) error) error {
	conn, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var inner error
	return errors.Join(conn.Control(func(fd uintptr) { inner = f(int(fd)) }), inner)
}
