// Command demo shows why mezzo exists. It deploys a site with HTTPS that reserves most of a machine, and rolls back a bad release.
// An array of jobs borrows the site's idle CPUs. The site takes them back, and scales up although the queue is full. Then the
// array's results come back. The demo fails if one of these effects does not occur, or if the site fails a request.
//
// run.sh prepares this machine or a VM, and then starts this program. scenario.go and array.go have the steps.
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
	vm := flag.Bool("vm", false, "run the cluster in the VM that `go run ./test/e2e/vm up` has started")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *bin, *vm, *stay); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bin string, vm, stay bool) (err error) {
	env, err := newEnvironment(bin, vm)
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
	if env.root, err = os.MkdirTemp("", "demo"); err != nil {
		return err
	}
	defer os.RemoveAll(env.root)
	heading("`mezzo local` starts a master and an agent %s", env.description)
	if err := env.start(ctx); err != nil {
		return err
	}
	if err := runScenario(ctx, env); err != nil {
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

// note prints a line that explains the output around it.
func note(format string, args ...any) { fmt.Printf("# "+format+"\n", args...) }
