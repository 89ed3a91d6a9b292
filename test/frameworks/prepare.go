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

// Where the programs of the jobs are, seen from the repository's root.
const sources = "test/frameworks/jobs"

// packages returns a directory with packages of PyPI for PYTHONPATH, fetched the first
// time. test/native uses the same ones.
func packages(ctx context.Context, python string, names ...string) (string, error) {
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
	part, err := os.MkdirTemp(filepath.Dir(dir), "packages") // an interrupted run leaves nothing at dir
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(part)
	args := append([]string{"-m", "pip", "install", "--quiet", "--no-deps", "--target=" + part}, names...)
	if err := tool(ctx, python, args...); err != nil {
		return "", err
	}
	return dir, os.Rename(part, dir)
}

// tool runs a program whose output is of interest only if it fails.
func tool(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// prepare gets all that the jobs need, builds their programs in dir, and returns the
// jobs that can run here.
func prepare(ctx context.Context, bin, lib, dir string) ([]job, error) {
	pyspark, err := packages(ctx, "/usr/bin/python3", "pyspark==3.5.1", "py4j==0.10.9.7")
	if err != nil {
		return nil, err
	}
	mesos, err := filepath.Glob(filepath.Join(pyspark, "pyspark", "jars", "mesos-*.jar"))
	if err != nil || len(mesos) != 1 {
		return nil, errors.Join(err, fmt.Errorf("pyspark has %d jars of Mesos's classes, want 1", len(mesos)))
	}
	steps := filepath.Join(dir, "steps")
	if err := tool(ctx, "mpicc", "-o", steps, sources+"/steps.c"); err != nil {
		return nil, err
	}
	if err := tool(ctx, "javac", "-nowarn", "-cp", mesos[0], "-d", dir, sources+"/Counting.java"); err != nil {
		return nil, err
	}
	jobs := []job{
		{"spark", "32 parts of 5 s", spark(pyspark, lib)},
		{"mpirun", "2 ranks for 20 s", mpi(bin, steps)},
		{"java", "8 tasks of 6 s", counting(dir+":"+mesos[0], lib, dir)},
		{"mezzo run", "32 commands of 5 s", commands(bin)},
	}
	d, err := newDPark(ctx, dir)
	if err != nil {
		fmt.Println("DPark is left out:", err)
		return jobs, nil
	}
	return append(jobs, job{"dpark", "6 parts of 4 s", squares(d)}), nil
}
