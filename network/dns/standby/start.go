package standby

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Inherit returns the sockets of the standby that an earlier agent has left, if there is one. If they are not on this
// address or can't be taken, it ends that standby instead, so that its ports are free. A frozen standby does not delay it.
func (f Files) Inherit(ip netip.Addr) (s Sockets, ok bool) {
	process, found := f.find()
	if !found {
		return s, false
	}
	defer unix.Close(process)
	s.UDP, _ = unix.PidfdGetfd(process, udpFD, 0) // -1 after an error
	s.TCP, _ = unix.PidfdGetfd(process, tcpFD, 0)
	if isNameServer(s.UDP, unix.SOCK_DGRAM, ip) && isNameServer(s.TCP, unix.SOCK_STREAM, ip) {
		return s, true
	}
	_ = s.Close()
	_ = unix.PidfdSendSignal(process, unix.SIGKILL, nil, 0)
	readable(1000, int32(process))
	return Sockets{}, false
}

// HasStandby reports whether a standby is running.
func (f Files) HasStandby() bool {
	process, found := f.find()
	if found {
		_ = unix.Close(process)
	}
	return found
}

// find returns a pidfd of the running standby.
func (f Files) find() (pidfd int, found bool) {
	lock, err := os.Open(f.path(lockFile))
	if err != nil {
		return 0, false
	}
	defer lock.Close()
	holder := func() int {
		l := unix.Flock_t{Type: unix.F_WRLCK}
		if unix.FcntlFlock(lock.Fd(), unix.F_GETLK, &l) != nil || l.Type == unix.F_UNLCK {
			return 0
		}
		return int(l.Pid)
	}
	pid := holder()
	if pidfd, err = unix.PidfdOpen(pid, 0); err != nil {
		return 0, false
	}
	if holder() != pid { // the number may be another process's by now
		_ = unix.Close(pidfd)
		return 0, false
	}
	return pidfd, true
}

// Run ends the previous standby, and starts one on the sockets. It calls started, and then shows the standby that
// the caller is alive. It returns nil when ctx ends, and the standby takes over. Otherwise it returns why there is no standby.
func (f Files) Run(ctx context.Context, s Sockets, log *slog.Logger, started func()) error {
	if err := f.create(); err != nil {
		return err
	}
	link, err := kind.Start(ctx, log, func() ([]*os.File, error) { return f.forSuccessor(s) })
	if err == nil {
		defer link.Close()
		defer context.AfterFunc(ctx, func() { _ = link.Close() })()
		started()
		_, err = io.Copy(struct{ io.Writer }{link}, struct{ io.Reader }{link}) // the wrappers rule out splice
		err = errors.Join(errors.New("its process has ended"), err)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// forSuccessor ends the previous standby, and returns the descriptors of the next, from udpFD to lockFD.
func (f Files) forSuccessor(s Sockets) ([]*os.File, error) {
	if err := f.dismiss(); err != nil {
		return nil, err
	}
	udp, udpErr := duplicate(s.UDP)
	tcp, tcpErr := duplicate(s.TCP)
	dir, dirErr := os.Open(string(f))
	lock, lockErr := os.OpenFile(f.path(lockFile), os.O_RDONLY|os.O_CREATE, 0o600)
	return []*os.File{udp, tcp, dir, lock}, errors.Join(udpErr, tcpErr, dirErr, lockErr)
}

// dismiss ends the standby, if there is one. Its names are out of date.
func (f Files) dismiss() error {
	if previous, found := f.find(); found {
		_ = unix.PidfdSendSignal(previous, unix.SIGTERM, nil, 0) // it may just have ended
		_ = unix.PidfdSendSignal(previous, unix.SIGCONT, nil, 0)
		_ = unix.Close(previous)
	}
	// This also ends one that has not taken its lock yet.
	if err := os.Remove(f.path(lockFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
