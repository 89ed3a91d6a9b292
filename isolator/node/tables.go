package node

import (
	"errors"
	"fmt"
	"math"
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
	pages := sample.MemTotalBytes / uint64(os.Getpagesize())
	return errors.Join(
		// The buffers of sockets count as their task's memory. By default, those of one protocol may together have only 9 to 19 % of the
		// machine's, and beyond that the kernel starves all its sockets.
		raise(filepath.Join(proc, "sys/net/ipv4/tcp_mem"), pages),
		raise(filepath.Join(proc, "sys/net/ipv4/udp_mem"), pages),
		raise(filepath.Join(proc, "sys/net/sctp/sctp_mem"), pages),
		// Beyond this number of closed sockets with unsent data, the kernel resets the next one, whoever has it. Each takes 2 KiB or more.
		raise(filepath.Join(proc, "sys/net/ipv4/tcp_max_orphans"), min(sample.MemTotalBytes/2048, math.MaxInt32)),
		// Each open file or socket takes 192 bytes or more. systemd has already lifted this limit.
		raise(filepath.Join(proc, "sys/fs/file-max"), sample.MemTotalBytes/192),
		// Each request of a context for asynchronous I/O takes 64 bytes of its task's memory (linux fs/aio.c).
		raise(filepath.Join(proc, "sys/fs/aio-max-nr"), sample.MemTotalBytes/64),
		// All tasks of a team count as one user, who by default has 128 instances. Their events count as the task's memory.
		raise(filepath.Join(proc, "sys/fs/inotify/max_user_instances"), 16384),
		// This is the most that the kernel accepts. Each container can have only a few hundred terminals.
		raise(filepath.Join(proc, "sys/kernel/pty/max"), 1<<20),
	)
}

// raise sets each number in a file to at least n.
func raise(path string, n uint64) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var numbers []string
	isLower := false
	for field := range strings.FieldsSeq(string(text)) {
		old, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		isLower = isLower || old < n
		numbers = append(numbers, strconv.FormatUint(max(old, n), 10))
	}
	if !isLower {
		return nil
	}
	return hostchange.Host.Write(path, strings.Join(numbers, "\t")+"\n")
}
