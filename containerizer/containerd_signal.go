package containerizer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"syscall"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/isolator/freezer"
)

// kill signals the main process of a container, through the init if there is one.
func (e *containerdEngine) kill(ctx context.Context, id ids.ContainerID, number int) error {
	ctx = e.context(ctx)
	rec, _, err := e.inspect(ctx, id)
	if err != nil || rec.state == stopped || rec.state == absent {
		return err
	}
	sig := syscall.Signal(number)
	// If the Spec or the image chose a stop signal, send that instead of SIGTERM.
	if n, err := strconv.Atoi(rec.labels[labelStop]); err == nil && sig == syscall.SIGTERM {
		sig = syscall.Signal(n)
	}
	if rec.labels[labelInit] == initFirst && rec.state == running && sig != syscall.SIGKILL {
		awaitInit(ctx, rec.pid)
		sig = throughInit(sig)
	}
	if rec.state == running && sig != syscall.SIGKILL && signalFirst(rec, sig) == nil { // for SIGKILL, the runtime does more
		return nil
	}
	_, err = e.client.TaskService().Kill(ctx, &tasks.KillRequest{ContainerID: string(id), Signal: uint32(sig)})
	err = classify(errgrpc.ToNative(err))
	if err == nil || errors.Is(err, errs.NotFound) { // NotFound: it has exited meanwhile
		return nil
	}
	return fmt.Errorf("send signal %v: %w", sig, err)
}

// signalFirst signals a container's first process. The shim would start the runtime for that, which takes 10 ms of CPU time.
func signalFirst(rec record, sig syscall.Signal) error {
	fd, err := unix.PidfdOpen(int(rec.pid), 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	// The PID may have been reused since the shim reported it, so check that the process is in the container.
	// A later reuse is harmless, because fd always refers to the same process.
	if _, err := freezer.Find(rec.id, rec.pid); err != nil {
		return err
	}
	return unix.PidfdSendSignal(fd, sig, nil, 0)
}
