// Package apps provides images of nginx, PostgreSQL, WordPress and other programs for tests, made from Debian's packages.
//
// They start as the well-known images do. An entry point runs as root, takes over the data
// directory and drops to a user. nginx logs through links to /dev/stdout and /dev/stderr. Each
// image also contains gosu, tini and dumb-init.
//
// The first use builds all images of a set, which takes minutes and needs root and a Debian
// mirror. They stay in the user's cache directory, and are built again when their recipe changes.
//
// programs.go adds Spark, PyTorch and other large programs from PyPI and conda-forge. Each of them is built alone.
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

//go:embed layers.sh programs.sh entrypoints requirements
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
	if _, ok := programs[app]; ok {
		return "file://" + filepath.Join(programDir(tb, app), string(app)+".tar")
	}
	testenv.NeedRoot(tb, "builds images from Debian's packages")
	testenv.NeedProgram(tb, "mmdebstrap")
	set := sets[slices.IndexFunc(sets, func(set []App) bool { return slices.Contains(set, app) })]
	files := []string{"layers.sh"}
	var setConfigs []v1.Config
	for _, member := range set {
		files = append(files, "entrypoints/"+string(member)+".sh")
		setConfigs = append(setConfigs, configs[member])
	}
	dir, err := cached(string(set[0]), files, setConfigs, func(work, out string) error { return buildSet(work, out, set) })
	if err != nil {
		tb.Fatalf("build the images %v: %v", set, err)
	}
	return "file://" + filepath.Join(dir, string(app)+".tar")
}

// cached returns the directory with the result of a recipe, which consists of some scripts and configurations. If it does not
// exist, cached calls build with a scratch directory that has all scripts, and an empty one for the result. Other
// processes wait meanwhile.
func cached(name string, files []string, configs []v1.Config, build func(work, out string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "mezzo", "test", "apps", name)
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
	hash, err := recipeHash(files, configs)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, hash)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	work := filepath.Join(cache, "build")
	if err := os.RemoveAll(work); err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	if err := os.CopyFS(work, scripts); err != nil {
		return "", err
	}
	out := filepath.Join(work, "out")
	if err := os.Mkdir(out, 0o755); err != nil {
		return "", err
	}
	if err := build(work, out); err != nil {
		return "", err
	}
	return dir, os.Rename(out, dir)
}

// recipeHash returns a short hash of some scripts and configurations.
func recipeHash(files []string, configs []v1.Config) (string, error) {
	h := sha256.New()
	for _, config := range configs {
		if err := json.NewEncoder(h).Encode(config); err != nil {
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

// runScript runs a command in the directory work. Its error has the end of the output.
func runScript(work string, argv ...string) error {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = work
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out[max(0, len(out)-4096):])
	}
	return nil
}

// buildSet creates the archives of a set in out.
func buildSet(work, out string, set []App) error {
	argv := []string{"unshare", "--mount", "bash", "layers.sh"}
	for _, app := range set {
		argv = append(argv, string(app))
	}
	if err := runScript(work, argv...); err != nil {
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
	return nil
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
