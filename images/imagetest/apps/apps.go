// Package apps provides images of nginx, redis and PostgreSQL for tests, made from Debian's packages.
//
// They start as the well-known images do. An entry point runs as root, takes over the data
// directory and drops to a user. nginx logs through links to /dev/stdout and /dev/stderr. Each
// image also contains gosu, tini and dumb-init.
//
// The first use builds all images, which takes about two minutes and needs root and a Debian
// mirror. They stay in the user's cache directory, and are built again when their recipe changes.
package apps

import (
	"crypto/sha256"
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// App names an image.
type App string

// The images, with the ports on which they listen.
const (
	Nginx    App = "nginx"    // port 80
	Redis    App = "redis"    // port 6379; data in /data
	Postgres App = "postgres" // port 5432; data in PostgresData; needs the variable POSTGRES_PASSWORD
)

// PostgresData is the data directory of the Postgres image.
const PostgresData = "/var/lib/postgresql/data"

//go:embed layers.sh entrypoints
var scripts embed.FS

var configs = map[App]v1.Config{
	Nginx: {
		Entrypoint: []string{"entrypoint"}, Cmd: []string{"nginx", "-g", "daemon off;"}, StopSignal: "SIGQUIT",
		ExposedPorts: map[string]struct{}{"80/tcp": {}},
	},
	Redis: {
		Entrypoint: []string{"entrypoint"}, Cmd: []string{"redis-server"}, WorkingDir: "/data",
		ExposedPorts: map[string]struct{}{"6379/tcp": {}}, Volumes: map[string]struct{}{"/data": {}},
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "redis-cli", "ping"}},
	},
	Postgres: {
		Entrypoint: []string{"entrypoint"}, Cmd: []string{"postgres"}, StopSignal: "SIGINT",
		ExposedPorts: map[string]struct{}{"5432/tcp": {}}, Volumes: map[string]struct{}{PostgresData: {}},
		Env: []string{"PGDATA=" + PostgresData, "LANG=C.UTF-8", "PATH=/usr/local/bin:/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin"},
	},
}

// Image returns the reference of an app's OCI archive, as "file:///path". It builds the images if
// the cache lacks them, so a test calls it before it leaves the machine's network.
func Image(tb testing.TB, app App) string {
	tb.Helper()
	testenv.NeedRoot(tb, "builds images from Debian's packages")
	testenv.NeedProgram(tb, "mmdebstrap")
	dir, err := cached()
	if err != nil {
		tb.Fatalf("build the images of nginx, redis and postgres: %v", err)
	}
	return "file://" + filepath.Join(dir, string(app)+".tar")
}

// cached returns the directory with the archives, and builds them if it does not exist. Other
// processes wait meanwhile.
func cached() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "mezzo", "test", "apps")
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(cache)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	hash, err := recipeHash()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, hash)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	return dir, build(filepath.Join(cache, "build"), dir)
}

// recipeHash returns a short hash of the scripts and the configurations.
func recipeHash() (string, error) {
	h := sha256.New()
	if err := json.NewEncoder(h).Encode(configs); err != nil {
		return "", err
	}
	err := fs.WalkDir(scripts, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := scripts.ReadFile(path)
		h.Write(text)
		return err
	})
	return fmt.Sprintf("%.6x", h.Sum(nil)), err
}

// build creates the archives in the scratch directory work, and moves them to dir when all are complete.
func build(work, dir string) error {
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := os.CopyFS(work, scripts); err != nil {
		return err
	}
	cmd := exec.Command("unshare", "--mount", "bash", "layers.sh")
	cmd.Dir = work
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("layers.sh: %w\n%s", err, out[max(0, len(out)-4096):])
	}
	out := filepath.Join(work, "out")
	if err := os.Mkdir(out, 0o755); err != nil {
		return err
	}
	for app, config := range configs {
		name := string(app)
		img, err := assemble(config, filepath.Join(work, "base.tgz"), filepath.Join(work, name+".tgz"))
		if err != nil {
			return err
		}
		if err := imagetest.WriteFile(filepath.Join(out, name+".tar"), imagetest.Named{Image: img}); err != nil {
			return err
		}
	}
	return os.Rename(out, dir)
}

// assemble returns the image with a configuration and the layers in the given files, the lowest first.
func assemble(config v1.Config, files ...string) (v1.Image, error) {
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: runtime.GOARCH, Config: config, RootFS: v1.RootFS{Type: "layers"},
	})
	if err != nil {
		return nil, err
	}
	layers := make([]v1.Layer, len(files))
	for i, file := range files {
		layers[i], err = tarball.LayerFromFile(file)
		if err != nil {
			return nil, err
		}
	}
	return mutate.AppendLayers(img, layers...)
}
