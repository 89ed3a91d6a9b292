// Package engine reads the containers of a Compose project from the user's own docker or podman, for `mezzo volumes adopt`.
//
// It gets their files with `docker cp`, which needs no root, and shows the owners as the container sees them. So it also works
// for a rootless or remote engine, and for Docker Desktop.
package engine

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mezzo/failure"
)

// Engine is the path of docker or podman.
type Engine string

// Container is a container of a project's service.
type Container struct {
	ID, Name string
	Service  string
	Number   int  // of the replica, from 1
	Running  bool // it may write to its files
	Mounts   []Mount
}

// Mount is a mount of a Container.
type Mount struct {
	Type        string // such as "volume" or "bind"
	Source      string // the path on the engine's machine
	Destination string // the path in the container
}

// Containers returns the containers of a project, without those of `docker compose run`.
func (e Engine) Containers(ctx context.Context, project string) (all []Container, err error) {
	const prefix = "com.docker.compose."
	var out bytes.Buffer
	keep := func(r io.Reader) error {
		out.Reset()
		_, err := out.ReadFrom(r)
		return err
	}
	if err := e.run(ctx, keep, "ps", "--all", "--quiet", "--filter", "label="+prefix+"project="+project); err != nil || out.Len() == 0 {
		return nil, err
	}
	if err := e.run(ctx, keep, append([]string{"container", "inspect"}, strings.Fields(out.String())...)...); err != nil {
		return nil, err
	}
	var found []struct {
		ID, Name string
		State    struct{ Running bool }
		Config   struct{ Labels map[string]string }
		Mounts   []Mount
	}
	if err := json.Unmarshal(out.Bytes(), &found); err != nil {
		return nil, fmt.Errorf("read the answer of %s inspect: %w", e, err)
	}
	for _, c := range found {
		labels := c.Config.Labels
		if strings.EqualFold(labels[prefix+"oneoff"], "true") && !c.State.Running {
			continue
		}
		number, _ := strconv.Atoi(labels[prefix+"container-number"]) // without the label, it is the first
		all = append(all, Container{
			ID: c.ID, Name: strings.TrimPrefix(c.Name, "/"), Service: labels[prefix+"service"], Number: max(number, 1),
			Running: c.State.Running, Mounts: c.Mounts,
		})
	}
	slices.SortFunc(all, func(a, b Container) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// Below returns the paths, relative to m, at which c sees other files than those of m.
func (c *Container) Below(m Mount) (paths []string) {
	for _, other := range c.Mounts {
		rest, isBelow := strings.CutPrefix(path.Clean(other.Destination), path.Clean(m.Destination)+"/")
		if isBelow && other.Source != path.Join(m.Source, rest) {
			paths = append(paths, rest)
		}
	}
	return paths
}

// Pack writes the files of a mount of c to w as a .tar.gz, with their owners and modes. It leaves out what is mounted below,
// and pipes and devices. After an error the archive lacks gzip's checksum.
func (e Engine) Pack(ctx context.Context, w io.Writer, c *Container, m Mount) error {
	compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	convert := func(r io.Reader) error { return rebase(tar.NewWriter(compressed), tar.NewReader(r), c.Below(m)) }
	if err := e.run(ctx, convert, "cp", c.ID+":"+m.Destination+"/.", "-"); err != nil {
		return err
	}
	return compressed.Close()
}

// rebase copies an archive whose first entry is a directory, and puts that directory's content at the top.
func rebase(out *tar.Writer, in *tar.Reader, skipped []string) error {
	root := ""
	relative := func(name string) string { return path.Clean("./" + strings.TrimPrefix(path.Clean("/"+name), root)) }
	for {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF) && root != "":
			return out.Close()
		case err != nil:
			return fmt.Errorf("read its archive: %w", err)
		case root == "" && h.Typeflag != tar.TypeDir:
			return failure.Invalid.Errorf("%.200q is not a directory", h.Name)
		case root == "":
			root = path.Clean("/" + h.Name)
		}
		if h.Name = relative(h.Name); h.Typeflag == tar.TypeLink {
			h.Linkname = relative(h.Linkname)
		}
		isForeign := func(dir string) bool {
			return strings.HasPrefix(h.Name, dir+"/") || h.Name == dir && h.Typeflag != tar.TypeDir
		}
		if slices.ContainsFunc(skipped, isForeign) || slices.Contains([]byte{tar.TypeFifo, tar.TypeChar, tar.TypeBlock}, h.Typeflag) {
			continue
		}
		h.Format = tar.FormatPAX
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			return err
		}
	}
}

// run runs the engine's program, and calls read with its output. It fails if either fails.
func (e Engine) run(ctx context.Context, read func(io.Reader) error, args ...string) error {
	cmd := exec.CommandContext(ctx, string(e), args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	if err = read(stdout); err == nil {
		_, err = io.Copy(io.Discard, stdout) // the padding of an archive
	}
	_ = stdout.Close() // this ends a program that still writes
	waitErr := cmd.Wait()
	switch text := strings.TrimSpace(stderr.String()); {
	case waitErr != nil && text != "":
		return failure.Failed.Errorf("%s %s: %.1000s", path.Base(string(e)), args[0], text)
	case err == nil && waitErr != nil:
		return failure.Failed.Errorf("%s %s: %w", path.Base(string(e)), args[0], waitErr)
	}
	return err
}
