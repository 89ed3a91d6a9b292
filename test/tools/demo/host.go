package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// onHost returns an environment that runs `mezzo local` directly on this machine, in a temporary
// directory. If the cluster exits with an error, the directory is kept so that its log can be read.
func onHost(bin string) (*environment, error) {
	dir, err := os.MkdirTemp("", "mezzo-demo")
	if err != nil {
		return nil, err
	}
	env := &environment{
		description: "on this machine", bin: bin, ip: "127.0.0.1",
		dial: new(net.Dialer).DialContext, http: &http.Client{Transport: http.DefaultTransport},
	}
	log, err := os.Create(filepath.Join(dir, "mezzo.log"))
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(bin, localArgs(filepath.Join(dir, "work"))...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C reaches only the demo, which stops the cluster
	var waitErr error                                     // result of cmd.Wait; set before env.ended is closed
	env.start = func(ctx context.Context) error {
		if err := cmd.Start(); err != nil {
			return err
		}
		ended := make(chan struct{})
		env.ended = ended
		go func() { defer close(ended); waitErr = cmd.Wait() }()
		return env.waitForAgent(ctx, log.Name())
	}
	env.logTail = func(ctx context.Context) string {
		lines, err := exec.CommandContext(ctx, "tail", "-n", "30", log.Name()).CombinedOutput()
		if err != nil {
			return err.Error()
		}
		return string(lines)
	}
	env.close = func(context.Context) error {
		if env.ended != nil { // the cluster was started
			_ = cmd.Process.Signal(os.Interrupt) // it may have exited already
			<-env.ended
			if waitErr != nil {
				return fmt.Errorf("mezzo local: %w (its log: %s)", waitErr, log.Name())
			}
		}
		return os.RemoveAll(dir)
	}
	return env, nil
}
