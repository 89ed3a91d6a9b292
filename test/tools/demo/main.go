// Command demo shows how mezzo enforces limits. It launches three tasks from one OCI image:
// one within its limits, one that uses all its CPU time, and one that needs more memory than
// it has. Then it prints what the master knows of them, and fails if that is not as expected.
// After that it runs a database beside hogs. Last, it deploys a Compose file, updates it, and lets a bad version roll back.
// It runs on this machine if it has cgroups v2 and the user is root, otherwise in a VM.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	stay := flag.Bool("stay", false, "keep the cluster running afterwards, until Ctrl-C")
	bin := flag.String("bin", "bin/mezzo", "path of the mezzo binary")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *bin, *stay); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bin string, stay bool) (err error) {
	env, err := chooseEnvironment(ctx, bin, stay)
	if err != nil {
		return err
	}
	defer func() {
		cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Minute)
		defer cancel()
		if cerr := env.close(cleanupCtx); err == nil {
			err = cerr
		}
	}()
	heading("Running %s", env.description)
	if err := env.start(ctx); err != nil {
		return err
	}
	heading("mezzo local runs a master and an agent in one process, at http://%s", env.master)
	if err = runDemo(ctx, env); err == nil {
		err = runNeighbours(ctx, env)
	}
	if err == nil {
		err = runServices(ctx, env)
	}
	if err != nil {
		if ctx.Err() == nil {
			heading("The demo failed. The log of `mezzo local` ends with")
			fmt.Println(env.logTail(ctx))
		}
		return err
	}
	if stay {
		env.stay(ctx)
	}
	return nil
}

// heading prints a heading between the output of the commands.
func heading(format string, args ...any) {
	fmt.Printf("\n\x1b[1m# "+format+"\x1b[0m\n", args...)
}
