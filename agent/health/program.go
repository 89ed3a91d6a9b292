package health

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

const (
	// maxOutputBytes is how much of a program's output becomes part of the condition's message.
	maxOutputBytes = 300
	// outputPatience is how long RunProgram waits for output after the program has exited.
	outputPatience = time.Second
)

// RunProgram runs an operator's health check program. Unless the program exits with 0, it returns an error with the beginning of the
// output. It kills the processes that the program leaves behind. If ctx ends first, it kills them all, and returns only when they
// are gone, which may be never.
func RunProgram(ctx context.Context, path string) error {
	// Each process of the program inherits the write end of this pipe, so the read end shows when the last one has ended.
	ended, alive, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("the health check program can't start: %w", err)
	}
	defer ended.Close()
	// The shell opens the program. If the agent did, a program on a dead mount would block it between fork and exec, and with it
	// the garbage collector.
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", `exec "$0"`, path)
	var out beginning
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles, cmd.WaitDelay = &out, &out, []*os.File{alive}, outputPatience
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err = cmd.Start()
	alive.Close() // nothing was written
	if err != nil {
		return fmt.Errorf("the health check program can't start: %w", err)
	}
	err = cmd.Wait()
	_ = cmd.Cancel() // there is usually no process left
	switch text := strings.Join(strings.Fields(strings.ToValidUTF8(string(out), "")), " "); {
	case ctx.Err() != nil:
		_, _ = io.Copy(io.Discard, ended) // any result is an end
		return ctx.Err()
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return nil
	case text != "":
		return fmt.Errorf("the health check program %s fails (%w): %s", path, err, text)
	}
	return fmt.Errorf("the health check program %s fails (%w)", path, err)
}

// beginning is an io.Writer that keeps the first maxOutputBytes.
type beginning []byte

func (b *beginning) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxOutputBytes-len(*b))]...)
	return len(p), nil
}
