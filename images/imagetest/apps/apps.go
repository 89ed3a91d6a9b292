// Package apps provides images of nginx, PostgreSQL, WordPress and other programs for tests, made from Debian's packages.
//
// They start as the well-known images do. An entry point runs as root, takes over the data
// directory and drops to a user. nginx logs through links to /dev/stdout and /dev/stderr. Each
// image also contains gosu, tini and dumb-init.
//
// The first use builds all images of a set, which takes minutes and needs root and a Debian
// mirror. They stay in the user's cache directory, and are built again when their recipe changes.
package apps

import (
	"crypto/sha256"
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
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

	MariaDB   App = "mariadb"   // port 3306; needs MYSQL_DATABASE, MYSQL_USER and MYSQL_PASSWORD
	WordPress App = "wordpress" // port 80; needs WORDPRESS_DB_HOST, _NAME, _USER and _PASSWORD
	RabbitMQ  App = "rabbitmq"  // ports 5672 and 15672; the login is guest:guest
	PHP       App = "php"       // php-fpm on port 9000
)

// sets has the images that are built together. Only long tests need the second set.
var sets = [][]App{{Nginx, Redis, Postgres}, {MariaDB, WordPress, RabbitMQ, PHP}}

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
	MariaDB: {Entrypoint: []string{"entrypoint"}, Cmd: []string{"mariadbd"}, Volumes: map[string]struct{}{"/var/lib/mysql": {}}},
	WordPress: {
		Entrypoint: []string{"entrypoint"}, Cmd: []string{"apache2", "-DFOREGROUND"}, StopSignal: "SIGWINCH",
		WorkingDir: "/var/www/html", Volumes: map[string]struct{}{"/var/www/html": {}},
	},
	RabbitMQ: {
		Entrypoint: []string{"entrypoint"}, Cmd: []string{"rabbitmq-server"}, Volumes: map[string]struct{}{"/var/lib/rabbitmq": {}},
		Env: []string{"HOME=/var/lib/rabbitmq", "LANG=C.UTF-8", "PATH=/usr/local/bin:/usr/lib/rabbitmq/bin:/usr/sbin:/usr/bin"},
	},
	PHP: {Entrypoint: []string{"entrypoint"}, Cmd: []string{"php-fpm", "--nodaemonize"}, StopSignal: "SIGQUIT", WorkingDir: "/var/www/html"},
}

// Image returns the reference of an app's OCI archive, as "file:///path". It builds the images if
// the cache lacks them, so a test calls it before it leaves the machine's network.
func Image(tb testing.TB, app App) string {
	tb.Helper()
	testenv.NeedRoot(tb, "builds images from Debian's packages")
	testenv.NeedProgram(tb, "mmdebstrap")
	set := sets[slices.IndexFunc(sets, func(set []App) bool { return slices.Contains(set, app) })]
	dir, err := cached(set)
	if err != nil {
		tb.Fatalf("build the images %v: %v", set, err)
	}
	return "file://" + filepath.Join(dir, string(app)+".tar")
}

// cached returns the directory with the archives of a set, and builds them if it does not exist. Other
// processes wait meanwhile.
func cached(set []App) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "mezzo", "test", "apps", string(set[0]))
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
	hash, err := recipeHash(set)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, hash)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	return dir, build(filepath.Join(cache, "build"), dir, set)
}

// recipeHash returns a short hash of the scripts and the configurations of a set.
func recipeHash(set []App) (string, error) {
	h := sha256.New()
	files := []string{"layers.sh"}
	for _, app := range set {
		files = append(files, "entrypoints/"+string(app)+".sh")
		if err := json.NewEncoder(h).Encode(configs[app]); err != nil {
			return "", err
		}
	}
	for _, file := range files {
		text, err := scripts.ReadFile(file)
		if err != nil {
			return "", err
		}
		h.Write(text)
	}
	return fmt.Sprintf("%.6x", h.Sum(nil)), nil
}

// build creates the archives in the scratch directory work, and moves them to dir when all are complete.
func build(work, dir string, set []App) error {
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := os.CopyFS(work, scripts); err != nil {
		return err
	}
	cmd := exec.Command("unshare", "--mount", "bash", "layers.sh")
	for _, app := range set {
		cmd.Args = append(cmd.Args, string(app))
	}
	cmd.Dir = work
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("layers.sh: %w\n%s", err, out[max(0, len(out)-4096):])
	}
	out := filepath.Join(work, "out")
	if err := os.Mkdir(out, 0o755); err != nil {
		return err
	}
	for _, app := range set {
		name := string(app)
		img, err := assemble(configs[app], filepath.Join(work, "base.tgz"), filepath.Join(work, name+".tgz"))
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
