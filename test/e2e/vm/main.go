// Command vm creates the virtual machines for end-to-end tests. QEMU runs them, with
// KVM if it works here, and otherwise in emulation.
//
//	go run ./test/e2e/vm up        one node; writes .e2e/cluster.json
//	go run ./test/e2e/vm run n1    a shell on it
//	go run ./test/e2e/vm down
//
// It creates three things, each from the one before:
//
//	NAME      CONTENT                   CREATED BY        NOTE
//	image     kernel and disk           build-image.sh    cached by the scripts' hash
//	template  a node, booted and saved  boot once         cached by the QEMU command line
//	nodes     restored from it          every `up`        2 to 5 seconds
//
// A template consists of a RAM file, the saved device state, and a disk overlay. Nodes
// map the RAM copy-on-write, so that many nodes need little memory. A program on the
// guest's second serial port gives each node its name, address, clock and randomness.
//
// That is the kind of machine "small". The kind "server" has the hardware and the daemons of a
// server. Its template is only the disks after a first boot, and its nodes boot from them.
//
// The nodes share a bridge in a network namespace. Each checkout has its own namespace, so
// checkouts don't interfere with each other. The only file written inside the checkout is the
// cluster file, which tells the tests how to reach the nodes (see test/e2e/cluster).
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
)

const usage = `usage: go run ./test/e2e/vm COMMAND

  build                    build the image if it is not cached, and print its directory
  template                 build the image and the template if they are not cached
  accel                    print kvm if a guest boots with it, or else tcg and the kernel's arguments for emulation
  up [-n N]                start N nodes, n1 to nN; reuses running nodes if their number, kind and size match
  run NODE [CMD...]        run a command as root on a node, or a shell; passes on its exit status
  push [-to NODE] SRC DST  copy a file to all nodes, or to one
  throttle MIB             limit the disks of all nodes to this many MiB/s; 0 lifts the limit
  status                   list the nodes and their state
  down                     stop the nodes

flags of build, template and up:
  -kind NAME               small (the default), or server: Debian 13 with two cards, NUMA, RAID and AppArmor;
                           selinux and arm64 are variants of small
  -cpus N  -memory MiB     size of a node
  -fresh                   (up only) replace running nodes instead of reusing them

environment:
  MEZZO_VM_CACHE           where images, templates and nodes live (${XDG_CACHE_HOME:-~/.cache}/mezzo/vm)
  MEZZO_VM_ACCEL           kvm or tcg (emulation); detected automatically by default

Needs root and the packages of test/e2e/vm/host-deps.sh.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := dispatch(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "vm:", err)
		os.Exit(1)
	}
}

// dispatch runs the subcommand that args[0] names.
func dispatch(ctx context.Context, args []string) error {
	if len(args) == 0 {
		args = []string{"help"}
	}
	name, args := args[0], args[1:]
	if name == "help" || name == "-h" || name == "--help" {
		fmt.Print(usage)
		return nil
	}
	w, err := openWorkspace()
	if err != nil {
		return err
	}
	flags := flag.NewFlagSet(name, flag.ExitOnError)
	flags.Usage = func() { fmt.Fprint(os.Stderr, usage) }
	k := &small
	var chosen size
	flags.Func("kind", "", func(name string) (err error) {
		k, err = findKind(name)
		return err
	})
	flags.IntVar(&chosen.CPUs, "cpus", 0, "")
	flags.IntVar(&chosen.MemoryMiB, "memory", 0, "")
	nodeSize := func() size { return size{cmp.Or(chosen.CPUs, k.size.CPUs), cmp.Or(chosen.MemoryMiB, k.size.MemoryMiB)} }
	switch name {
	case "build":
		_ = flags.Parse(args) // exits on error
		img, err := w.image(ctx, k)
		if err == nil {
			fmt.Println(img.dir)
		}
		return err
	case "template":
		_ = flags.Parse(args)
		t, err := w.template(ctx, k, nodeSize())
		if err == nil {
			fmt.Println(t.dir)
		}
		return err
	case "accel":
		t, err := w.template(ctx, k, nodeSize())
		if err == nil {
			name, _, _ := strings.Cut(t.accel.Name, ",")
			fmt.Println(name, t.accel.Kernel)
		}
		return err
	case "up":
		n := flags.Int("n", 1, "")
		fresh := flags.Bool("fresh", false, "")
		_ = flags.Parse(args)
		return w.up(ctx, *n, k, nodeSize(), *fresh)
	case "run":
		if len(args) == 0 {
			return errors.New("run: missing node name")
		}
		return w.run(args[0], args[1:])
	case "push":
		to := flags.String("to", "", "")
		_ = flags.Parse(args)
		if flags.NArg() != 2 {
			return errors.New("push: expected two arguments, SRC and DST")
		}
		return w.push(ctx, *to, flags.Arg(0), flags.Arg(1))
	case "throttle":
		mib, err := strconv.Atoi(strings.Join(args, " "))
		if err != nil || mib < 0 {
			return errors.New("throttle: expected a number of MiB/s")
		}
		return w.throttle(ctx, mib)
	case "status":
		return w.status()
	case "down":
		return w.down(ctx)
	default:
		fmt.Fprint(os.Stderr, usage)
		return fmt.Errorf("unknown command %q", name)
	}
}
