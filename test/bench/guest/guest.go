// Package guest runs a benchmark's programs in one VM of test/e2e/vm. It needs root.
package guest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"mezzo/test/e2e/cluster"
)

// Guest is a running VM. The caller must call Close.
type Guest struct {
	*cluster.Cluster
	Node *cluster.Node
	dir  string // the benchmark's directory in the VM
}

// Up starts a VM with these flags of `vm up`. The benchmark's files go into its directory dir.
func Up(ctx context.Context, dir string, flags ...string) (*Guest, error) {
	if err := VM(ctx, append([]string{"up"}, flags...)...); err != nil {
		return nil, err
	}
	c, err := cluster.Load()
	if err != nil {
		return nil, err
	}
	return &Guest{Cluster: c, Node: c.Nodes[0], dir: dir}, nil
}

// VM runs a subcommand of test/e2e/vm.
func VM(ctx context.Context, args ...string) error {
	checkout, err := cluster.Root()
	if err != nil {
		return err
	}
	return Shell(ctx, checkout, `exec go run ./test/e2e/vm "$@"`, args...)
}

// Push copies files to the benchmark's directory.
func (g *Guest) Push(ctx context.Context, paths ...string) error {
	for _, path := range paths {
		if err := g.Node.Push(ctx, path, g.dir+"/"+filepath.Base(path)); err != nil {
			return err
		}
	}
	return nil
}

// PushPackages copies Debian's packages to the benchmark's directory, with the dependencies that the VM lacks. The VM
// reaches no mirror, so this machine downloads them.
func (g *Guest) PushPackages(ctx context.Context, names ...string) error {
	dir, err := os.MkdirTemp("", "mezzo-packages")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := g.Node.Pull(ctx, "/var/lib/dpkg/status", filepath.Join(dir, "status")); err != nil {
		return err
	}
	if err := Shell(ctx, dir, `mkdir partial; apt-get install -qq --download-only --no-install-recommends `+
		`-o APT::Sandbox::User=root -o Dir::State::status="$PWD/status" -o Dir::Cache::archives="$PWD" "$@"`, names...); err != nil {
		return err
	}
	debs, _ := filepath.Glob(filepath.Join(dir, "*.deb"))
	return g.Push(ctx, debs...)
}

// Sh runs a script in the benchmark's directory, and returns its output.
func (g *Guest) Sh(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	return g.Node.Output(ctx, "sh", "-ec", "cd "+g.dir+"; "+script)
}

// Shell runs a script on this machine, in dir. Its output goes to stderr.
func Shell(ctx context.Context, dir, script string, args ...string) error {
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%.60q: %w", strings.TrimSpace(script), err)
	}
	return nil
}

// Progress prints what a benchmark does next.
func Progress(what string) { fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), what) }
