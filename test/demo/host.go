package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

func onHost(bin string) (*place, error) {
	dir, err := os.MkdirTemp("", "mezzo-demo")
	if err != nil {
		return nil, err
	}
	p := &place{
		where: "on this machine, which has cgroups v2", bin: bin, master: "127.0.0.1:" + masterPort,
		image: "file://" + filepath.Join(dir, "busybox.tar"), http: http.DefaultClient, command: exec.CommandContext,
	}
	log, err := os.Create(filepath.Join(dir, "mezzo.log"))
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(bin, local("127.0.0.1", filepath.Join(dir, "work"))...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches only the demo, which stops the cluster
	var failed error                                      // how it ended; set before p.ended is closed
	p.start = func(ctx context.Context) error {
		if err := writeImage(filepath.Join(dir, "busybox.tar")); err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		ended := make(chan struct{})
		p.ended = ended
		go func() { defer close(ended); failed = cmd.Wait() }()
		return p.ready(ctx, log.Name())
	}
	p.log = func(ctx context.Context) string {
		lines, err := exec.CommandContext(ctx, "tail", "-n", "30", log.Name()).CombinedOutput()
		if err != nil {
			return err.Error()
		}
		return string(lines)
	}
	p.close = func(context.Context) error {
		if p.ended != nil {
			_ = cmd.Process.Signal(os.Interrupt) // it may have ended by itself
			<-p.ended
			if failed != nil {
				return fmt.Errorf("mezzo local: %w (its log: %s)", failed, log.Name())
			}
		}
		return os.RemoveAll(dir)
	}
	return p, nil
}
