package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// workers has the number of processes that one hog starts, by kind.
var workers = map[string]int{"cpu": 4, "memory": 6, "cache": 1, "io": 16, "logs": 1, "forks": 1, "space": 1, "sockets": 1, "bandwidth": 1}

const scratchDir = "/scratch/hog" // in a volume, because an overlay lets only one direct write through at a time

// hog obeys the probe's order, "KIND END", where END is in seconds since 1970. A hog that is killed and restarted goes on with it.
func hog() error {
	for ; ; time.Sleep(time.Second) {
		var kind string
		var end int64
		if resp, err := http.Get("http://" + probeAddress); err == nil {
			_, _ = fmt.Fscan(resp.Body, &kind, &end) // end stays 0 without an order
			resp.Body.Close()
		}
		if time.Now().Unix() < end {
			if err := runWorkers(kind, time.Unix(end, 0)); err != nil {
				return err
			}
		}
	}
}

// runWorkers runs the workers of one kind until the end, and then removes their processes and files.
func runWorkers(kind string, end time.Time) error {
	if err := os.MkdirAll(scratchDir, 0o755); err != nil {
		return err
	}
	var started []*exec.Cmd
	for range workers[kind] {
		cmd := exec.Command("/proc/self/exe", "work", kind)
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			return err
		}
		started = append(started, cmd)
	}
	time.Sleep(time.Until(end))
	for _, cmd := range started {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the kernel may have killed it
	}
	for _, cmd := range started {
		_ = cmd.Wait() // reports the kill
	}
	return os.RemoveAll(scratchDir)
}

// work takes one kind of resource until it is killed.
func work(kind string) error {
	f, err := os.Create(scratchDir + "/" + strconv.Itoa(os.Getpid()))
	if err != nil {
		return err
	}
	switch kind {
	case "cpu":
		for data := make([]byte, 4096); ; {
			crc32.ChecksumIEEE(data)
		}
	case "memory": // all workers together want about as much as the machine has
		for range 140 / 4 {
			if _, err := touch(4 * mib); err != nil {
				return err
			}
			time.Sleep(200 * time.Millisecond)
		}
		time.Sleep(time.Hour)
	case "cache": // a file of holes fills the page cache without waiting for the disk
		buffer := make([]byte, mib)
		for err = f.Truncate(2000 * mib); err == nil; {
			_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.NewSectionReader(f, 0, 2000*mib), buffer)
		}
	case "io":
		err = writeDirectly(f.Name())
	case "logs":
		for lines := bytes.Repeat([]byte("a line of a program that logs far too much, and never pauses\n"), 100); err == nil; {
			_, err = os.Stdout.Write(lines)
		}
	case "forks":
		for {
			_ = exec.Command("/bin/sleep", "3600").Start() // it fails at the limit, and the hog tries again
		}
	case "space":
		fillDisk(f)
	case "sockets":
		err = leaveUnread()
	case "bandwidth":
		err = upload()
	default:
		err = errors.New("unknown kind " + kind)
	}
	return err
}

// touch returns new memory that the kernel has really assigned.
func touch(size int) ([]byte, error) {
	memory, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	for i := 0; i < len(memory); i += os.Getpagesize() {
		memory[i] = 1
	}
	return memory, err
}

// writeDirectly writes to a file past the page cache, as fast as the disk allows.
func writeDirectly(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	block, err := touch(256 << 10)
	for i := 0; err == nil; i++ {
		_, err = f.WriteAt(block, int64(i%16*len(block)))
	}
	return err
}

// fillDisk takes all space that is free or becomes free.
func fillDisk(f *os.File) {
	for size := int64(0); ; time.Sleep(100 * time.Millisecond) {
		for step := int64(64 * mib); step >= 4096; {
			if syscall.Fallocate(int(f.Fd()), 0, size, step) == nil {
				size += step
			} else {
				step /= 2
			}
		}
	}
}
