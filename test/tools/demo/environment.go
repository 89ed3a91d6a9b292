package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
)

// environment is where the demo's cluster runs. onHost and onVM each fill in the functions, so that
// the rest of the demo works the same on this machine and in a VM.
type environment struct {
	description string // shown in the demo's output
	bin         string // path of the mezzo binary on this machine
	root        string // the temporary directory with the site's and the array's files, on this machine
	dir         string // the subdirectory of root in which commands run
	ip          string // of the cluster's machine, for the site's visitors
	http        *http.Client

	// dial connects to an address of the cluster's machine.
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	// start starts `mezzo local` and waits for its agent.
	start func(context.Context) error
	// logTail returns the last lines of the cluster's log, or an error text if the log can't be
	// read, for example because the VM has frozen.
	logTail func(context.Context) string
	// close stops the cluster and cleans up.
	close func(context.Context) error
	// ended is closed when `mezzo local` has ended; nil before it starts.
	ended <-chan struct{}
}

// The ports of the master and the single agent of `mezzo local`.
const masterPort, agentPort = "5050", "5051"

const masterAddress = "127.0.0.1:" + masterPort

// newEnvironment returns the VM, or else this machine.
func newEnvironment(bin string, vm bool) (*environment, error) {
	bin, err := filepath.Abs(bin)
	if err != nil {
		return nil, err
	}
	if vm {
		return onVM(bin)
	}
	return onHost(bin)
}

// localArgs returns the arguments for `mezzo local`.
func localArgs(workDir string) []string {
	return []string{
		"local", "--port=" + masterPort, "--work_dir=" + workDir,
		// By default, an agent watches a new task for a minute before it lends that task's CPUs.
		"--slack_window=10secs", "--oversubscribed_resources_interval=2secs",
	}
}

// waitForAgent waits until the agent has registered. The error refers the user to the given log file.
func (env *environment) waitForAgent(ctx context.Context, log string) error {
	err := poll(ctx, func(ctx context.Context) error {
		c, err := getUsage(ctx, env)
		if err == nil && len(c.GetAgents()) == 0 {
			return errors.New("no agent yet")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("mezzo local did not come up (its log: %s): %w", log, err)
	}
	return nil
}

// stay waits until ctx ends or `mezzo local` exits.
func (env *environment) stay(ctx context.Context) {
	heading("The site shrinks to one replica, so that your own tasks have room")
	if err := env.mezzo(ctx, "scale", "shop/web=1"); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
	}
	heading("The cluster runs at http://%s until you press Ctrl-C. Try `%s top` or `%s run %s echo hi` in another terminal",
		masterAddress, env.bin, env.bin, image)
	// The ticket in this address also logs in a browser that comes through ssh or a forwarded port, which the master can't identify.
	heading("Open its web UI. This address works once, within five minutes; `%s ui` prints another", env.bin)
	if err := env.mezzo(ctx, "ui", "--print"); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
	}
	select {
	case <-ctx.Done():
	case <-env.ended:
		heading("mezzo local has ended, because its agent was removed from the cluster")
	}
}
