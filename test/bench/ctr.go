package main

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// ctr runs containers with containerd's own CLI, on the same containerd that the agent uses. It is
// the baseline against which mezzo's launch times are compared.
type ctr struct{ socket, image string }

func (c ctr) command(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "ctr", append([]string{"--address", c.socket, "--namespace", "bench"}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ctr %s: %w: %s", args[0], err, out)
	}
	return nil
}

func (c ctr) importImage(ctx context.Context, archive string) error {
	return c.command(ctx, "images", "import", archive)
}

// run starts a container, removes it, and returns how long the start took.
func (c ctr) run(ctx context.Context, id string) (time.Duration, error) {
	start := time.Now()
	if err := c.start(ctx, id); err != nil {
		return 0, err
	}
	took := time.Since(start)
	return took, c.remove(ctx, id)
}

// start starts a container with the same image and command as the benchmark's mezzo tasks.
func (c ctr) start(ctx context.Context, id string) error {
	return c.command(ctx, "run", "--detach", "--net-host", "--seccomp", c.image, id, "sleep", "1000")
}

// remove kills and deletes a container that start created.
func (c ctr) remove(ctx context.Context, id string) error {
	if err := c.command(ctx, "task", "rm", "--force", id); err != nil {
		return err
	}
	return c.command(ctx, "container", "rm", id)
}
