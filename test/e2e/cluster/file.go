package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
)

// Push copies a local file to the node, with its mode, and creates the
// directory for it. It replaces an existing file atomically, so that it can replace a
// running program.
func (n *Node) Push(ctx context.Context, local, remote string) error {
	f, err := os.Open(local)
	if err != nil {
		return fmt.Errorf("push to %s: %w", n.Name, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("push to %s: %w", n.Name, err)
	}
	return n.WriteFile(ctx, remote, f, info.Mode().Perm())
}

// WriteFile writes the content of r to a file on the node, like Push.
func (n *Node) WriteFile(ctx context.Context, remote string, r io.Reader, mode os.FileMode) error {
	// $1 is the directory, $2 the file and $3 its mode in octal.
	script := `mkdir -p "$1" && cat >"$2.new" && chmod "$3" "$2.new" && mv -f "$2.new" "$2"`
	var stderr bytes.Buffer
	p, err := n.Start(ctx, Command{
		Args:   []string{"sh", "-c", script, "sh", path.Dir(remote), remote, fmt.Sprintf("%o", mode)},
		Stdin:  r,
		Stderr: &stderr,
	})
	if err != nil {
		return err
	}
	code, err := p.Wait()
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, strings.TrimSpace(stderr.String()))
	}
	if err != nil {
		return fmt.Errorf("write %s on %s: %w", remote, n.Name, err)
	}
	return nil
}

// ReadFile returns the content of a file on the node.
func (n *Node) ReadFile(ctx context.Context, remote string) ([]byte, error) {
	r, err := n.Run(ctx, "cat", "--", remote)
	if err == nil && r.Code != 0 {
		err = fmt.Errorf("exit code %d: %s", r.Code, strings.TrimSpace(r.Stderr))
	}
	if err != nil {
		return nil, fmt.Errorf("read %s on %s: %w", remote, n.Name, err)
	}
	return []byte(r.Stdout), nil
}

// Pull copies a file from the node to this machine.
func (n *Node) Pull(ctx context.Context, remote, local string) error {
	b, err := n.ReadFile(ctx, remote)
	if err != nil {
		return err
	}
	return os.WriteFile(local, b, 0o644)
}
