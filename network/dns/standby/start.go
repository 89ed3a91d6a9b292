package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// startTimeout bounds the wait for a new standby, which may include a call to systemd.
const startTimeout = 30 * time.Second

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
	var link *os.File
	var err error
	for _, argv := range commandLines() {
		if err != nil {
			log.Warn("systemd has not started the standby name server; it will end when systemd stops the agent", "err", err)
		}
		if link, err = f.start(ctx, s, argv); err == nil || ctx.Err() != nil {
			break
		}
	}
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

// commandLines returns the ways to start a standby, the best first. systemd kills all processes in the agent's cgroup
// when the agent stops, so the standby needs a scope of its own. systemd-run becomes the command, and keeps its descriptors.
func commandLines() (lines [][]string) {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		lines = append(lines, []string{
			"systemd-run", "--scope", "--quiet", "--collect", "--slice=mezzo.slice", "--description=mezzo's standby name server",
			"--", fmt.Sprintf("/proc/%d/exe", os.Getpid()), command,
		})
	}
	return append(lines, []string{"/proc/self/exe", command})
}

// start returns the link to a new standby, once that is ready.
func (f Files) start(ctx context.Context, s Sockets, argv []string) (link *os.File, err error) {
	if err := f.dismiss(); err != nil {
		return nil, err
	}
	if link, err = f.spawn(s, argv); err != nil {
		return nil, err
	}
	if err := awaitReady(ctx, link); err != nil {
		return nil, errors.Join(err, link.Close())
	}
	return link, nil
}

func (f Files) spawn(s Sockets, argv []string) (link *os.File, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	link = os.NewFile(uintptr(pair[0]), "link to the standby")
	udp, udpErr := duplicate(s.UDP)
	tcp, tcpErr := duplicate(s.TCP)
	dir, dirErr := os.Open(string(f))
	lock, lockErr := os.OpenFile(f.path(lockFile), os.O_RDONLY|os.O_CREATE, 0o600)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = "/"
	cmd.Env = []string{variable, "GOMAXPROCS=1"}
	cmd.ExtraFiles = []*os.File{udp, tcp, dir, lock, os.NewFile(uintptr(pair[1]), "link to the agent")} // from udpFD to linkFD
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err = errors.Join(udpErr, tcpErr, dirErr, lockErr); err == nil {
		err = cmd.Start()
	}
	for _, file := range cmd.ExtraFiles {
		_ = file.Close() // it may be nil
	}
	if err != nil {
		return nil, errors.Join(err, link.Close())
	}
	go func() { _ = cmd.Wait() }() // the link shows its end
	return link, nil
}

func awaitReady(ctx context.Context, link *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = link.SetReadDeadline(time.Now()) })
	answer := make([]byte, 500)
	n, err := link.Read(answer)
	switch {
	case !stop():
		return fmt.Errorf("wait for its process: %w", ctx.Err())
	case err != nil:
		return fmt.Errorf("its process has ended at once: %w", err)
	case string(answer[:n]) != ready:
		return errors.New(string(answer[:n]))
	}
	return nil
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
