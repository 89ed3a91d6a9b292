package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"mezzo/internal/hostchange"
)

// WidenTables raises the limits of the kernel's tables that all users share, so that a task reaches a limit of its own first.
// It never lowers one, and skips those that the kernel lacks. proc is the path of /proc. Call it only if tasks have limits
// of memory.
func WidenTables(proc string) error {
	sample, err := Read(os.DirFS(proc))
	if err != nil {
		return err
	}
	return errors.Join(
		// Each request of a context for asynchronous I/O takes 64 bytes of its task's memory (linux fs/aio.c).
		raise(filepath.Join(proc, "sys/fs/aio-max-nr"), sample.MemTotalBytes/64),
		// This is the most that the kernel accepts. Each container can have only a few hundred terminals.
		raise(filepath.Join(proc, "sys/kernel/pty/max"), 1<<20),
	)
}

// raise sets the number in a file to at least n.
func raise(path string, n uint64) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	old, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if old >= n {
		return nil
	}
	return hostchange.Host.Write(path, fmt.Sprintln(n))
}
