package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"mezzo/images/imagetest"
)

// sourceDir contains the source code of the jobs. It is relative to the repository root.
const sourceDir = "test/bench/frameworks/jobs"

// pipInstall installs PyPI packages into a cache directory unless they are already there, and
// returns that directory for use in PYTHONPATH. test/harness/native shares this cache.
func pipInstall(ctx context.Context, python string, names ...string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "mezzo", "test", strings.Join(names, "-"))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	tmp, err := os.MkdirTemp(filepath.Dir(dir), "packages") // an interrupted run leaves nothing at dir
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	args := append([]string{"-m", "pip", "install", "--quiet", "--no-deps", "--target=" + tmp}, names...)
	if err := runQuietly(ctx, python, args...); err != nil {
		return "", err
	}
	return dir, os.Rename(tmp, dir)
}

// runQuietly runs a program. Its output is discarded on success, and included in the error on
// failure.
func runQuietly(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// kit is what the jobs and clusters need on this machine. All paths are absolute.
type kit struct {
	bin, lib    string   // mezzo and libmesos.so
	masterFlags []string // further flags of the masters
	dir         string   // for all files of this program
	pyspark     string   // the directory that contains the package pyspark
	mpiProgram  string   // the compiled jobs/steps.c
	classpath   string   // of jobs/Counting.java
	image       string   // the archive of the service's image
	dpark       *dpark   // nil without an installation of DPark
}

// prepare downloads the jobs' dependencies, and compiles their programs into dir.
func prepare(ctx context.Context, o *options, dir string) (*kit, error) {
	bin, binErr := filepath.Abs(o.bin)
	lib, libErr := filepath.Abs(o.lib)
	pyspark, err := pipInstall(ctx, "/usr/bin/python3", "pyspark==3.5.1", "py4j==0.10.9.7")
	if err := errors.Join(binErr, libErr, err); err != nil {
		return nil, err
	}
	// pyspark bundles Mesos's Java API, which Counting.java needs too.
	mesosJars, err := filepath.Glob(filepath.Join(pyspark, "pyspark", "jars", "mesos-*.jar"))
	if err != nil || len(mesosJars) != 1 {
		return nil, errors.Join(err, fmt.Errorf("pyspark has %d jars of Mesos's classes, want 1", len(mesosJars)))
	}
	k := &kit{
		bin: bin, lib: lib, masterFlags: strings.Fields(o.masterFlags), dir: dir, pyspark: pyspark,
		mpiProgram: filepath.Join(dir, "steps"), classpath: dir + ":" + mesosJars[0], image: filepath.Join(dir, "busybox.tar"),
	}
	if o.sparkModes {
		return k, nil
	}
	err = errors.Join(
		runQuietly(ctx, "mpicc", "-o", k.mpiProgram, sourceDir+"/steps.c"),
		runQuietly(ctx, "javac", "-nowarn", "-cp", mesosJars[0], "-d", dir, sourceDir+"/Counting.java"),
		imagetest.WriteBusybox(k.image, imagetest.Options{}))
	if err != nil {
		return nil, err
	}
	d, err := newDPark(ctx, dir)
	if err != nil {
		fmt.Println("DPark is left out:", err)
		return k, nil
	}
	k.dpark = d
	return k, nil
}
