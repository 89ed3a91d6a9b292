package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"mezzo/images/imagetest"
	"mezzo/test/bench/local"
)

// mezzo is a `mezzo local`.
type mezzo struct {
	cluster *local.Cluster
	tasks   int
	job     []string // the arguments of `mezzo run` before the command
	array   string   // its ID
}

// startMezzo returns once a first task has imported the image, and has built the network.
func startMezzo(ctx context.Context, l load, bin, runtime string) (system, error) {
	image := filepath.Join(l.dir, "busybox.tar")
	if err := imagetest.WriteBusybox(image, imagetest.Options{}); err != nil {
		return nil, err
	}
	c, err := local.Start(ctx, bin, filepath.Join(l.dir, "mezzo"), 5050, l.slots, "--oci_runtime="+runtime)
	if err != nil {
		return nil, err
	}
	m := &mezzo{cluster: c, tasks: l.tasks}
	m.job = []string{"-q", "--cpus=1", "--mem=32", "-v", l.marks + ":/marks", "file://" + image}
	if _, err := m.do(ctx, "run", append(m.job, "true")...); err != nil {
		m.stop()
		return nil, err
	}
	return m, nil
}

func (m *mezzo) do(ctx context.Context, verb string, args ...string) (out string, err error) {
	err = m.cluster.Inside(func() (err error) {
		out, err = output(m.cluster.Command(ctx, verb, args...))
		return err
	})
	return out, err
}

func (m *mezzo) submit(ctx context.Context) (err error) {
	command := []string{"sh", "-c", ": >/marks/$MEZZO_ARRAY_INDEX"}
	m.array, err = m.do(ctx, "run", slices.Concat([]string{"-d", fmt.Sprint("--array=", m.tasks)}, m.job, command)...)
	return err
}

func (m *mezzo) wait(ctx context.Context) error {
	_, err := m.do(ctx, "queue", "wait", m.array)
	return err
}

func (m *mezzo) stop() { m.cluster.Stop() }
