package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"mezzo/api/usage"
	"mezzo/images/imagetest"
)

// place is where the demo's cluster runs: this machine, or a VM.
type place struct {
	where  string // name of the place, for the demo's output
	bin    string // path of the mezzo binary on this machine
	master string // host:port
	image  string // a reference that the agent can read
	http   *http.Client

	// command runs a program of this machine that reaches master.
	command func(ctx context.Context, name string, args ...string) *exec.Cmd
	// start brings `mezzo local` up.
	start func(context.Context) error
	// log returns the end of its log, or why there is none: a VM may have frozen.
	log   func(context.Context) string
	close func(context.Context) error
	// ended is closed when `mezzo local` has ended; nil before it starts.
	ended <-chan struct{}
}

// Where `mezzo local` listens: its master, and its one agent.
const masterPort, agentPort = "5050", "5051"

func choosePlace(ctx context.Context, bin string, stay bool) (*place, error) {
	bin, err := filepath.Abs(bin)
	if err != nil {
		return nil, err
	}
	if why := hostLacks(); why != "" {
		return onVM(ctx, bin, why, stay)
	}
	return onHost(bin)
}

// hostLacks returns why limits can't be enforced on this machine; "" if they can.
func hostLacks() string {
	if os.Getuid() != 0 {
		return "you are not root"
	}
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err != nil {
		return "this machine has no cgroups v2, which limits need"
	}
	return ""
}

// local returns the arguments for `mezzo local`.
func local(ip, workDir string) []string {
	args := []string{"local", "--ip=" + ip, "--port=" + masterPort, "--agents=1", "--work_dir=" + workDir}
	if ip != "127.0.0.1" {
		args = append(args, "--insecure") // only root of this machine reaches the VM's network
	}
	return args
}

// writeImage makes the demo's OCI image out of this machine's busybox.
func writeImage(path string) error {
	return imagetest.WriteBusybox(path, imagetest.Options{})
}

// ready waits until the agent has registered.
func (p *place) ready(ctx context.Context, log string) error {
	err := await(ctx, p, func(c *usage.Cluster) error {
		if len(c.GetAgents()) == 0 {
			return errors.New("no agent yet")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("mezzo local did not come up (its log: %s): %w", log, err)
	}
	return nil
}

// stay waits until ctx ends or `mezzo local` exits.
func (p *place) stay(ctx context.Context) {
	say("The cluster runs at http://%s until you press Ctrl-C. Try `%s top` or `%s run --image %s -- echo hi` in another terminal",
		p.master, p.bin, p.bin, p.image)
	select {
	case <-ctx.Done():
	case <-p.ended:
		say("mezzo local has ended, because its agent was removed from the cluster")
	}
}
