package main

import (
	"bufio"
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"mezzo/cli"
)

// startInBackground implements cli.Deps.Background. It re-executes this binary with args in a new
// session, and returns once the child prints cli.StartedLine. If the child exits first, its output
// becomes the error.
//
// The child does not inherit our standard streams. Otherwise the terminal, or a shell that captures
// our output, would wait for the child to exit.
func startInBackground(args []string, stdin []byte) error {
	read, write, err := os.Pipe()
	if err != nil {
		return err
	}
	defer read.Close()
	cmd := exec.Command("/proc/self/exe", args...) // works even if an upgrade replaced the file
	cmd.Args[0] = "mezzo"
	cmd.Dir = "/" // so that no file system is kept busy
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Stdout = write
	cmd.Stderr = write
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = errors.Join(cmd.Start(), write.Close())
	if err != nil {
		return err
	}
	var output []string
	for lines := bufio.NewScanner(read); lines.Scan(); {
		if lines.Text() == cli.StartedLine {
			return nil // no Wait: the child is reparented when this process exits
		}
		output = append(output, strings.TrimPrefix(lines.Text(), "mezzo: ")) // this process adds the prefix again
	}
	if err := cmd.Wait(); len(output) == 0 {
		return errors.Join(errors.New("the background process ended immediately"), err)
	}
	return errors.New(strings.Join(output, "\n"))
}
