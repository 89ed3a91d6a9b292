package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// sourceDir contains the source code of the jobs. It is relative to the repository root.
const sourceDir = "test/frameworks/jobs"

// pipInstall installs PyPI packages into a cache directory unless they are already there, and
// returns that directory for use in PYTHONPATH. test/native shares this cache.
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

// prepare downloads the jobs' dependencies, compiles their programs into dir, and returns the jobs.
// It omits DPark if that can't be installed. bin and lib are the paths of mezzo and libmesos.so.
func prepare(ctx context.Context, bin, lib, dir string) ([]job, error) {
	pyspark, err := pipInstall(ctx, "/usr/bin/python3", "pyspark==3.5.1", "py4j==0.10.9.7")
	if err != nil {
		return nil, err
	}
	// pyspark bundles Mesos's Java API, which Counting.java needs too.
	mesosJars, err := filepath.Glob(filepath.Join(pyspark, "pyspark", "jars", "mesos-*.jar"))
	if err != nil || len(mesosJars) != 1 {
		return nil, errors.Join(err, fmt.Errorf("pyspark has %d jars of Mesos's classes, want 1", len(mesosJars)))
	}
	mpiProgram := filepath.Join(dir, "steps")
	if err := runQuietly(ctx, "mpicc", "-o", mpiProgram, sourceDir+"/steps.c"); err != nil {
		return nil, err
	}
	if err := runQuietly(ctx, "javac", "-nowarn", "-cp", mesosJars[0], "-d", dir, sourceDir+"/Counting.java"); err != nil {
		return nil, err
	}
	jobs := []job{
		{"spark", "32 parts of 5 s", sparkJob(pyspark, lib)},
		{"mpirun", "2 ranks for 20 s", mpiJob(bin, mpiProgram)},
		{"java", "8 tasks of 6 s", javaJob(dir+":"+mesosJars[0], lib, dir)},
		{"mezzo run", "32 commands of 5 s", commandsJob(bin)},
	}
	d, err := newDPark(ctx, dir)
	if err != nil {
		fmt.Println("DPark is left out:", err)
		return jobs, nil
	}
	return append(jobs, job{"dpark", "6 parts of 4 s", dparkJob(d)}), nil
}
