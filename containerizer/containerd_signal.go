package containerizer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"golang.org/x/sys/unix"

	"mezzo/api/ids"
	"mezzo/internal/errs"
)

// kill signals the first process of a container.
//
// That process is PID 1 of its PID namespace, like init on a host. The kernel drops signals for
// which PID 1 has no handler, so only SIGKILL could terminate "sleep 1000". If a termination signal
// would be dropped, kill therefore sends it to the container's other processes instead. If there are
// none, kill sends SIGKILL to the first process.
func (e *containerdEngine) kill(ctx context.Context, id ids.ContainerID, sig int) error {
	ctx = e.context(ctx)
	rec, _, err := e.inspect(ctx, id)
	if err != nil || rec.state == stopped || rec.state == absent {
		return err
	}
	// If the Spec or the image chose a stop signal, send that instead of SIGTERM.
	if n, err := strconv.Atoi(rec.labels[labelStop]); err == nil && sig == int(syscall.SIGTERM) {
		sig = n
	}
	if rec.state == running && isTerminationSignal(syscall.Signal(sig)) {
		dropped, err := isDropped(rec.pid, sig)
		if err != nil {
			return err
		}
		if dropped {
			signaledOthers, err := e.signalOthers(ctx, rec, syscall.Signal(sig))
			if err != nil || signaledOthers {
				return err
			}
			sig = int(syscall.SIGKILL)
		}
	}
	_, err = e.client.TaskService().Kill(ctx, &tasks.KillRequest{ContainerID: string(id), Signal: uint32(sig)})
	err = classify(errgrpc.ToNative(err))
	if err == nil || errors.Is(err, errs.NotFound) { // NotFound: it has exited meanwhile
		return nil
	}
	return fmt.Errorf("send signal %v: %w", syscall.Signal(sig), err)
}

// isTerminationSignal reports whether sig is one of the catchable signals that ask a process to
// exit. All of them terminate an ordinary process that has no handler.
func isTerminationSignal(sig syscall.Signal) bool {
	return sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGHUP || sig == syscall.SIGQUIT
}

// isDropped reports whether the kernel would drop a signal only because the process is PID 1 of its
// namespace. That is the case if the process has no handler for the signal and has not itself chosen
// to ignore it. The result is false if the process has exited.
func isDropped(pid uint32, sig int) (bool, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/status", pid))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	mask, err := handledOrIgnoredSignals(f)
	if errors.Is(err, syscall.ESRCH) {
		return false, nil
	}
	return mask>>(sig-1)&1 == 0, err
}

// handledOrIgnoredSignals parses the contents of /proc/<pid>/status and returns the signals that the
// process handles or ignores, as a bit mask. Bit 0 is signal 1.
func handledOrIgnoredSignals(r io.Reader) (set uint64, err error) {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), ":")
		if key != "SigIgn" && key != "SigCgt" {
			continue
		}
		bits, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
		if err != nil {
			return 0, fmt.Errorf("malformed signal mask %q: %w", lines.Text(), errs.Corrupt)
		}
		set |= bits
	}
	return set, lines.Err()
}

// signalOthers signals all processes of a container but the first. It reports whether there were
// any.
func (e *containerdEngine) signalOthers(ctx context.Context, rec record, sig syscall.Signal) (signaled bool, err error) {
	r, err := e.client.TaskService().ListPids(ctx, &tasks.ListPidsRequest{ContainerID: string(rec.id)})
	if err != nil {
		return false, fmt.Errorf("list processes: %w", classify(errgrpc.ToNative(err)))
	}
	for _, p := range r.Processes {
		if p.Pid == rec.pid {
			continue
		}
		sent, err := signalSibling(int(rec.pid), int(p.Pid), sig)
		if err != nil {
			return signaled, err
		}
		signaled = signaled || sent
	}
	return signaled, nil
}

// signalSibling signals the process pid if it is in the same PID namespace as initPID, the
// container's first process. It uses a pidfd, because the PID could be reused between the check and
// the signal.
func signalSibling(initPID, pid int, sig syscall.Signal) (sent bool, err error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer unix.Close(fd)
	initNS, err1 := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", initPID))
	targetNS, err2 := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	if err1 != nil || err2 != nil || initNS != targetNS {
		return false, nil // one of them has exited, or pid is in another namespace
	}
	err = unix.PidfdSendSignal(fd, sig, nil, 0)
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	return err == nil, err
}
