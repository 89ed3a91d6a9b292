package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/wire/usage"
)

// poll calls check every second until it returns nil, for at most commandTimeout.
func poll(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var last error // the latest error that the timeout itself did not cause
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("gave up waiting: %w", last)
		case <-tick.C:
		}
	}
}

// getUsage returns what the master knows about the usage of its agent and its tasks.
func getUsage(ctx context.Context, env *environment) (*usage.Cluster, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+masterAddress+"/api/v1", strings.NewReader(`{"type":"GET_USAGE"}`))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := env.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET_USAGE: %s: %s", resp.Status, bytes.TrimSpace(body))
	}
	var r master.Response
	if err := mesosjson.Unmarshal(body, &r); err != nil {
		return nil, err
	}
	return r.GetGetUsage(), nil
}

// commandTimeout limits one mezzo command, which would otherwise wait forever if the master is down.
// It is long enough for a busy machine.
const commandTimeout = 20 * time.Minute

// mezzo prints a mezzo command line as a user would type it, and runs it against the cluster.
func (env *environment) mezzo(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("timed out after %v", commandTimeout))
	defer cancel()
	fmt.Println("$ mezzo", strings.Join(args, " "))
	cmd := env.cli(ctx, args...)
	cmd.Stdout = os.Stdout
	err := cmd.Run()
	if ctx.Err() != nil {
		err = context.Cause(ctx) // the command was killed, so don't report its exit code
	}
	if err != nil {
		return fmt.Errorf("mezzo %s: %w", args[0], err)
	}
	return nil
}

// mezzoFails is like mezzo for a command that is expected to exit with an error.
func (env *environment) mezzoFails(ctx context.Context, args ...string) error {
	err := env.mezzo(ctx, args...)
	if err == nil {
		return fmt.Errorf("mezzo %s should have failed, but did not", args[0])
	}
	if _, exited := errors.AsType[*exec.ExitError](err); exited {
		return nil
	}
	return err
}

// shell prints a command line, and runs it in the current directory of the demo.
func (env *environment) shell(ctx context.Context, line string) error {
	fmt.Println("$", line)
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.Dir = env.dir
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", line, err)
	}
	return nil
}

// cd makes a subdirectory of env.root the current directory of the demo.
func (env *environment) cd(name string) {
	env.dir = filepath.Join(env.root, name)
	fmt.Println("$ cd", env.dir)
}

// cli returns a mezzo command that talks to the demo's cluster, from the current directory of the demo.
func (env *environment) cli(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, env.bin, args...)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER="+masterAddress)
	cmd.Dir = env.dir
	cmd.Stderr = os.Stderr
	return cmd
}
