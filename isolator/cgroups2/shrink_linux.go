package cgroups2

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/isolator/internal/kfile"
)

// shrinkTimeout bounds how long shrink throttles a container while waiting for memory to be
// reclaimed.
const shrinkTimeout = 5 * time.Second

// shrink lowers memory.max of a cgroup in use to s.Value. Writing memory.max directly would cause an
// OOM kill if the usage does not fit. So shrink first writes memory.high, which makes the kernel
// reclaim memory and throttle the container, but never kill it. It lowers memory.max only if that
// frees enough, and resets memory.high in either case.
//
// Errors: errs.Conflict if the container needs more than the new limit.
func shrink(ctx context.Context, dir string, s Setting, pageBytes int64) (err error) {
	target, _, err := kfile.Limit([]byte(s.Value))
	if err != nil {
		return err
	}
	if err := checkReclaimable(dir, target); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, shrinkTimeout)
	defer cancel()
	defer func() { err = errors.Join(err, write(dir, "memory.high", "max")) }()
	if err := writeInterruptible(ctx, filepath.Join(dir, "memory.high"), s.Value); err != nil {
		return err
	}
	current, err := readUint(dir, "memory.current")
	if err != nil {
		return err
	}
	if current > target {
		return fmt.Errorf("lower the memory limit to %s: %s are in use and can not be reclaimed: %w",
			bytesText(target), bytesText(current), errs.Conflict)
	}
	return apply(dir, []Setting{s}, pageBytes)
}

// overshootBytes is how far a container may be above its memory limit before enforceMemoryLimit acts. The kernel charges in
// batches, and lets a few small allocations pass.
const overshootBytes = 4 << 20

// enforceMemoryLimit writes the present memory.max again. The kernel then reclaims what exceeds it, or else kills the container.
//
// The kernel charges arriving packets even beyond the limit, because it can't wait at that moment (linux mm/memcontrol.c,
// try_charge_memcg). It makes up for that at the container's next allocation, which a hostile one never makes.
//
// d must not be a task group, whose limit limitGroup changes without limitMu. Each member is sampled and enforced on its own.
func (d *domain) enforceMemoryLimit(ctx context.Context) {
	if !d.limitMu.TryLock() { // a new limit is being written
		return
	}
	defer d.limitMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond) // the samples of other containers wait
	defer cancel()
	path := filepath.Join(d.dir, memoryMaxFile)
	if limit, err := os.ReadFile(path); err == nil {
		_ = writeInterruptible(ctx, path, string(limit)) // the next sample tries again
	}
}

// checkReclaimable returns an error if reclaim can't possibly bring the usage down to target. That
// is the case if the cgroup may not swap and its anonymous and shared memory exceed target.
//
// Errors: errs.Conflict.
func checkReclaimable(dir string, target uint64) error {
	swap, err := os.ReadFile(filepath.Join(dir, "memory.swap.max"))
	if err != nil || string(swap) != "0\n" {
		return ignoreMissing(err) // swap is not known to be off, so reclaim may succeed
	}
	stat, err := os.ReadFile(filepath.Join(dir, "memory.stat"))
	if err != nil {
		return err
	}
	var unreclaimable uint64
	f := kfile.NewFlat(stat)
	for f.Next() {
		if k := string(f.Key); k == "anon" || k == "shmem" {
			unreclaimable += f.Value
		}
	}
	if f.Err() == nil && unreclaimable > target {
		return fmt.Errorf("lower the memory limit to %s: %s of anonymous memory are in use and there is no swap: %w",
			bytesText(target), bytesText(unreclaimable), errs.Conflict)
	}
	return f.Err()
}

// readUint reads a file that holds one number.
func readUint(dir, file string) (uint64, error) {
	data, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		return 0, err
	}
	v, err := kfile.Uint(data)
	if err != nil {
		return 0, fmt.Errorf("%s/%s: %w", dir, file, err)
	}
	return v, nil
}

// writeInterruptible writes to a cgroup file that triggers reclaim. Such a write can block for
// minutes, because the kernel keeps reclaiming as long as it makes progress, and the container may
// allocate pages as fast as they are freed.
//
// When ctx is done, the write is interrupted by sending SIGURG to the writing thread. That signal is
// harmless, since the Go runtime itself uses it for preemption. An interrupted write is not an
// error. The value is already in force, and the caller must check whether enough was reclaimed.
func writeInterruptible(ctx context.Context, path, value string) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	thread := make(chan int, 1)
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread <- unix.Gettid()
		_, err := unix.Write(fd, []byte(value))
		for errors.Is(err, unix.EINTR) && ctx.Err() == nil { // the signal was the runtime's own
			_, err = unix.Write(fd, []byte(value))
		}
		if errors.Is(err, unix.EINTR) {
			err = nil
		}
		done <- err
	}()
	tid := <-thread
	expired := ctx.Done()
	var retry <-chan time.Time
	for {
		select {
		case err := <-done:
			if err != nil {
				return fmt.Errorf("set %s to %q: %w", path, value, err)
			}
			return nil
		case <-expired:
			expired, retry = nil, time.After(0) // disable this case and start signalling at once
		case <-retry:
			// One signal is not enough: it may arrive just before the write begins. The
			// only possible error is that the thread has ended, and then so has the write.
			_ = unix.Tgkill(unix.Getpid(), tid, unix.SIGURG)
			retry = time.After(retryInterval)
		}
	}
}

// lowerMemory applies s, a setting of memory.max, to a container's domain cgroup at dir. It does
// nothing unless s is lower than the current limit.
func (i *Isolator) lowerMemory(ctx context.Context, dir string, s Setting) error {
	data, err := os.ReadFile(filepath.Join(dir, s.File))
	if err != nil {
		return classifyMissing(dir, err)
	}
	old, wasLimited, err := kfile.Limit(data)
	if err != nil {
		return fmt.Errorf("%s/%s: %w", dir, s.File, err)
	}
	want, limited, err := kfile.Limit([]byte(s.Value))
	if err != nil {
		return err
	}
	lowers := limited && (!wasLimited || want < old)
	if !lowers {
		return nil
	}
	return shrink(ctx, dir, s, i.host.PageBytes)
}
