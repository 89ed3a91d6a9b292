// Command peers gives mezzo, Docker Swarm, Nomad and the bare OCI runtimes the same work, one after another, and prints
// Markdown tables. It needs root. Limits need cgroups v2, so on a machine without them it copies itself into a VM.
//
// For each system and round it starts itself again, as the observer: the first process of new namespaces. The observer
// serves the images, and boots machines, which are further namespaces on a bridge. It reads /proc to see when a replica
// runs, so no system reports its own times. All processes of a round end with the observer.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/test/bench/guest"
	"mezzo/test/e2e/cluster"
)

// settings holds the flags.
type settings struct {
	mezzo, base, programs      string // paths
	only, rows                 string // names, separated by commas
	replicas, rounds, imageMiB int
	idle, patience             time.Duration
	noLimits, keep             bool
}

// subject is one column of the tables.
type subject struct {
	name string
	rows string // the groups of rows that apply to it
	cost bool   // it belongs in the table of costs
	make func() system
}

const (
	peerRows    = "idle,start,commands,kill,remove,update,cold,loss"
	allRows     = peerRows + ",check"
	variantRows = "idle,start,commands,remove"
	runtimeRows = variantRows + ",check"
	floorRows   = "start,commands,remove"
)

var subjects = []subject{
	{"mezzo", allRows, false, func() system { return &mezzo{} }},
	{"swarm", peerRows, false, func() system { return &swarm{} }},
	{"nomad", peerRows, false, func() system { return &nomad{} }},
	{"mezzo-crun", runtimeRows, false, func() system { return &mezzo{flags: []string{"--oci_runtime=crun"}} }},
	{"base", allRows, false, func() system { return &mezzo{base: true} }},
	{"base-crun", runtimeRows, false, func() system { return &mezzo{base: true, flags: []string{"--oci_runtime=crun"}} }},
	{"runc", floorRows, false, func() system { return &bare{runtime: "runc"} }},
	{"crun", floorRows, false, func() system { return &bare{runtime: "crun"} }},
	{"no-tls", variantRows, true, func() system { return &mezzo{open: true} }},
	{"no-userns", variantRows, true, func() system { return &mezzo{flags: []string{"--user_namespaces=off"}} }},
	{"no-init", variantRows, true, func() system { return &mezzo{noInit: true} }},
}

func main() {
	var names []string
	for _, s := range subjects {
		names = append(names, s.name)
	}
	var s settings
	flag.StringVar(&s.mezzo, "bin", "bin/mezzo", "the binary to measure")
	flag.StringVar(&s.base, "base", "", "another binary of mezzo, for the systems base and base-crun; without it they are left out")
	flag.StringVar(&s.programs, "programs", "", "directory with Docker and Nomad, as programs.sh prints it")
	flag.StringVar(&s.only, "only", strings.Join(names, ","), "systems to measure")
	flag.StringVar(&s.rows, "rows", allRows, "groups of rows to measure")
	flag.IntVar(&s.replicas, "replicas", 50, "replicas of the large service; an update replaces at most 10")
	flag.IntVar(&s.rounds, "rounds", 2, "rounds over all systems; the tables show medians")
	flag.IntVar(&s.imageMiB, "image", 256, "size of the large image, in MiB")
	flag.DurationVar(&s.idle, "idle", 10*time.Second, "time over which idle CPU is measured")
	flag.DurationVar(&s.patience, "patience", 20*time.Minute, "longest time for one step")
	flag.BoolVar(&s.noLimits, "no_limits", false, "stay on a machine with cgroups v1, where mezzo enforces no limits")
	flag.BoolVar(&s.keep, "keep", false, "use a VM that runs already, and leave it running")
	observed := flag.String("observe", "", "internal: be the observer of this system")
	flag.Parse()
	if i := slices.Index(names, *observed); i >= 0 {
		observe(s, subjects[i])
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := errors.Join(checkNames("only", s.only, strings.Join(names, ",")), checkNames("rows", s.rows, allRows))
	switch {
	case err != nil:
	case s.programs == "" || s.replicas < 1:
		err = errors.New("-programs and at least one replica are needed: run `make bench BENCH=peers`")
	case hasCgroups2() || s.noLimits:
		err = s.compare(ctx)
	default:
		err = s.compareInVM(ctx)
	}
	stop()
	must(err)
}

// listed reports whether a comma-separated list contains name.
func listed(list, name string) bool { return slices.Contains(strings.Split(list, ","), name) }

func checkNames(flag, list, known string) error {
	for name := range strings.SplitSeq(list, ",") {
		if !listed(known, name) {
			return fmt.Errorf("-%s: %q is unknown; choose from %s", flag, name, known)
		}
	}
	return nil
}

// must ends the program if err is not nil. The observer needs no cleanup, because its namespaces end with it.
func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// compareInVM runs this program with the same flags in a VM.
func (s settings) compareInVM(ctx context.Context) error {
	const dir = "/srv/peers"
	if err := guest.Shell(ctx, "", "test/e2e/vm/host-deps.sh"); err != nil {
		return err
	}
	if !s.keep {
		defer func() { _ = guest.VM(context.WithoutCancel(ctx), "down") }() // it prints its own error
	}
	g, err := guest.Up(ctx, dir, "-memory=6144", fmt.Sprint("-fresh=", !s.keep)) // Nomad needs 3 GiB for 50 replicas
	if err != nil {
		return err
	}
	defer g.Close()
	guest.Progress("copying the programs into the VM")
	self, err := os.Executable()
	if err != nil {
		return err
	}
	peers, _ := filepath.Glob(filepath.Join(s.programs, "*"))
	files, paths := append(peers, self, s.mezzo), []string{"-programs", dir, "-bin", dir + "/" + filepath.Base(s.mezzo)}
	if s.base != "" {
		if filepath.Base(s.base) == filepath.Base(s.mezzo) {
			return errors.New("in a VM, the two binaries need different file names: rename one")
		}
		files, paths = append(files, s.base), append(paths, "-base", dir+"/"+filepath.Base(s.base))
	}
	if err := g.Push(ctx, files...); err != nil {
		return err
	}
	if err := g.PushPackages(ctx, "crun", "iptables", "libdevmapper1.02.1"); err != nil {
		return err
	}
	if _, err := g.Sh(ctx, "find . -name '*.deb' | xargs -r dpkg -i; rm -f ./*.deb; systemctl stop containerd; sync"); err != nil {
		return err
	}
	if g.Factor > 1 {
		fmt.Println("The VM's CPU is emulated. That slows some work more than other work, so even the ratios are rough.")
	}
	args := slices.Concat([]string{dir + "/" + filepath.Base(self)}, os.Args[1:], paths)
	p, err := g.Node.Start(ctx, cluster.Command{Args: args, Stdout: os.Stdout, Stderr: os.Stderr})
	if err != nil {
		return err
	}
	if code, err := p.Wait(); err != nil || code != 0 {
		return errors.Join(err, errors.New("the run in the VM has failed"))
	}
	return nil
}
