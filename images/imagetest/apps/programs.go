package apps

import (
	"compress/gzip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// The images of programs for data and machine learning. Each has busybox, bash, Python and the unmodified packages that
// requirements/NAME.txt lists. They take up to 1 GB each, so only long tests use them.
const (
	Dagster App = "dagster" // with dagster-k8s
	Dask    App = "dask"
	Ray     App = "ray"
	PyTorch App = "pytorch" // for CPUs, from conda-forge; has torchrun and numpy
	Spark4  App = "spark"   // with the paths, the user and the arguments of the image apache/spark
	Airflow App = "airflow" // with the provider for Kubernetes, and the paths, the user and the arguments of apache/airflow
	UV      App = "uv"      // with no other package, like ghcr.io/astral-sh/uv
)

const programPath = "PATH=/usr/local/bin:/usr/bin:/bin"

var programs = map[App]v1.Config{
	Dagster: {Env: []string{programPath, "LANG=C.UTF-8"}},
	Dask:    {Env: []string{programPath}},
	UV:      {Env: []string{programPath}},
	Ray:     {Env: []string{programPath}},
	PyTorch: {Env: []string{"PATH=/opt/conda/bin:/usr/bin:/bin"}},
	Spark4: {
		Entrypoint: []string{"entrypoint"}, User: "spark", WorkingDir: "/opt/spark/work-dir",
		Env: []string{programPath, "SPARK_HOME=/opt/spark", "JAVA_HOME=/opt/java"},
	},
	Airflow: {
		Entrypoint: []string{"entrypoint"}, User: "50000", WorkingDir: "/opt/airflow",
		Env: []string{programPath, "AIRFLOW_HOME=/opt/airflow", "LANG=C.UTF-8"},
	},
}

// Packages returns a directory for PYTHONPATH, with which /usr/bin/python3 on this machine imports the same packages as in the
// image of Dask, Ray, Spark4 or Airflow. Like Image, it may have to build the image.
func Packages(tb testing.TB, app App) string {
	tb.Helper()
	return filepath.Join(programDir(tb, app), "root", "packages")
}

// programDir returns the directory with the archive of a program's image, and with the files of its layer in root/.
func programDir(tb testing.TB, app App) string {
	tb.Helper()
	testenv.NeedRoot(tb, "builds an image with files of several users")
	if _, err := exec.LookPath("micromamba"); err != nil && app == PyTorch {
		tb.Skip("needs micromamba to install PyTorch")
	}
	name := string(app)
	files := []string{"programs.sh", "requirements/" + name + ".txt"}
	if programs[app].Entrypoint != nil {
		files = append(files, "entrypoints/"+name+".sh")
	}
	dir, err := cached(name, files, []v1.Config{programs[app]}, func(work, out string) error { return buildProgram(work, out, app) })
	if err != nil {
		tb.Fatalf("build the image %s: %v", app, err)
	}
	return dir
}

// buildProgram creates the content of programDir in out. The layer is not compressed, so that agents unpack it quickly.
func buildProgram(work, out string, app App) error {
	if err := runScript(work, "bash", "programs.sh", string(app)); err != nil {
		return err
	}
	layer, err := tarball.LayerFromFile(filepath.Join(work, "layer.tar"), tarball.WithCompressionLevel(gzip.NoCompression))
	if err != nil {
		return err
	}
	img, err := imagetest.Build(imagetest.Options{})
	if err != nil {
		return err
	}
	img, err = mutate.AppendLayers(img, layer)
	if err != nil {
		return err
	}
	img, err = mutate.Config(img, programs[app])
	if err != nil {
		return err
	}
	if err := imagetest.WriteFile(filepath.Join(out, string(app)+".tar"), imagetest.Named{Image: img}); err != nil {
		return err
	}
	return os.Rename(filepath.Join(work, "root"), filepath.Join(out, "root"))
}
