package imagetest

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// Options describe an image. The zero value runs a shell as root.
type Options struct {
	Busybox     string   // path of a static busybox; empty: busybox in PATH
	Commands    []string // its commands in /bin; empty: all that it lists, for which it must run on this machine
	Entrypoint  []string
	Cmd         []string // defaults to /bin/sh if Entrypoint is empty too
	Env         []string
	User        string // "app" has the user and group ID 1000
	WorkingDir  string
	Healthcheck *v1.HealthConfig
	Volumes     map[string]struct{}
	Arch        string            // empty: this machine's
	Files       map[string]string // contents of extra files, by path; they share one extra layer
	Padding     int               // incompressible bytes added to that layer, to make it large
	Layers      int               // number of additional layers, each with one file
}

// Build returns an image with busybox's commands in /bin, and the users root, app (1000) and
// nobody (65534).
func Build(o Options) (v1.Image, error) {
	base, err := baseLayer(o.Busybox, o.Commands)
	if err != nil {
		return nil, err
	}
	layers := []v1.Layer{base}
	if len(o.Files) > 0 || o.Padding > 0 {
		extra, err := buildLayer(func(w *tar.Writer) error { return o.writeExtraFiles(w) })
		if err != nil {
			return nil, err
		}
		layers = append(layers, extra)
	}
	for i := range o.Layers {
		more, err := buildLayer(func(w *tar.Writer) error {
			lw := layerWriter{w: w}
			lw.file(fmt.Sprint("layer", i), 0o644, nil)
			return w.Close()
		})
		if err != nil {
			return nil, err
		}
		layers = append(layers, more)
	}
	img, err := mutate.AppendLayers(empty.Image, layers...)
	if err != nil {
		return nil, err
	}
	cf, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	cf = cf.DeepCopy()
	cf.OS, cf.Architecture = "linux", cmp.Or(o.Arch, runtime.GOARCH)
	cf.Config = v1.Config{
		Entrypoint: o.Entrypoint, Cmd: o.Cmd, Env: o.Env, User: o.User, WorkingDir: o.WorkingDir, Healthcheck: o.Healthcheck,
		Volumes: o.Volumes,
	}
	if len(o.Entrypoint) == 0 && len(o.Cmd) == 0 {
		cf.Config.Cmd = []string{"/bin/sh"}
	}
	if len(o.Env) == 0 {
		cf.Config.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	}
	return mutate.ConfigFile(img, cf)
}

const (
	passwd = "root:x:0:0:root:/root:/bin/sh\n" +
		"app:x:1000:1000:app:/home/app:/bin/sh\n" +
		"nobody:x:65534:65534:nobody:/nonexistent:/bin/false\n"
	group = "root:x:0:\napp:x:1000:\nextra:x:2000:app\nnogroup:x:65534:\n"
)

// baseLayer returns the layer with busybox and the accounts.
func baseLayer(busybox string, commands []string) (v1.Layer, error) {
	if busybox == "" {
		var err error
		if busybox, err = exec.LookPath("busybox"); err != nil {
			return nil, fmt.Errorf("%w: install busybox-static", err)
		}
	}
	binary, err := os.ReadFile(busybox)
	if err != nil {
		return nil, err
	}
	if len(commands) == 0 {
		list, err := exec.Command(busybox, "--list").Output()
		if err != nil {
			return nil, fmt.Errorf("list the applets of %s: %w", busybox, err)
		}
		commands = strings.Fields(string(list))
	}
	return buildLayer(func(w *tar.Writer) error {
		lw := layerWriter{w: w}
		lw.dir("bin", 0o755, 0)
		lw.dir("dev", 0o755, 0)
		lw.dir("etc", 0o755, 0)
		lw.dir("home", 0o755, 0)
		lw.dir("home/app", 0o755, 1000)
		lw.dir("proc", 0o555, 0)
		lw.dir("root", 0o700, 0)
		lw.dir("sys", 0o555, 0)
		lw.dir("tmp", 0o1777, 0)
		lw.file("bin/busybox", 0o755, binary)
		for _, applet := range commands {
			if applet != "busybox" {
				lw.symlink("bin/"+applet, "busybox")
			}
		}
		lw.file("etc/passwd", 0o644, []byte(passwd))
		lw.file("etc/group", 0o644, []byte(group))
		return lw.err
	})
}

// writeExtraFiles writes the layer entries for Files and Padding.
func (o Options) writeExtraFiles(w *tar.Writer) error {
	lw := layerWriter{w: w}
	created := map[string]bool{".": true}
	for _, name := range sortedKeys(o.Files) {
		clean := strings.TrimPrefix(filepath.Clean("/"+name), "/")
		lw.mkdirAll(filepath.Dir(clean), created)
		lw.file(clean, 0o755, []byte(o.Files[name]))
	}
	if o.Padding > 0 {
		lw.file("padding", 0o644, noise(o.Padding))
	}
	return lw.err
}

// buildLayer returns an in-memory layer with the tar entries that fill writes.
func buildLayer(fill func(*tar.Writer) error) (v1.Layer, error) {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	if err := fill(w); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(buf.Bytes())), nil
	})
}

// layerWriter writes entries to a layer. After the first error it writes nothing more.
type layerWriter struct {
	w   *tar.Writer
	err error
}

func (lw *layerWriter) add(h *tar.Header, content []byte) {
	if lw.err != nil {
		return
	}
	h.ModTime, h.Size = time.Unix(0, 0), int64(len(content))
	if lw.err = lw.w.WriteHeader(h); lw.err == nil {
		_, lw.err = lw.w.Write(content)
	}
}

func (lw *layerWriter) dir(name string, mode int64, owner int) {
	lw.add(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: mode, Uid: owner, Gid: owner}, nil)
}

func (lw *layerWriter) file(name string, mode int64, content []byte) {
	lw.add(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode}, content)
}

func (lw *layerWriter) symlink(name, target string) {
	lw.add(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777}, nil)
}

// mkdirAll writes entries for dir and its ancestors, unless the set created has them. It skips
// bin, etc, home and tmp, which the base layer provides.
func (lw *layerWriter) mkdirAll(dir string, created map[string]bool) {
	if created[dir] {
		return
	}
	lw.mkdirAll(filepath.Dir(dir), created)
	created[dir] = true
	if dir != "bin" && dir != "etc" && dir != "home" && dir != "tmp" {
		lw.dir(dir, 0o755, 0)
	}
}
