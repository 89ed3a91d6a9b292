package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"mezzo/images/imagetest"
)

const (
	// commitForever makes SQLite commit five rows a second. It exits at the first error.
	commitForever = `{ echo "pragma journal_mode=wal; create table commits (at);"; ` +
		`while :; do echo "insert into commits values (julianday()*86400);"; sleep 0.2; done; } | sqlite3 -bail /tmp/db`
	// countCommits reports what the database has done.
	countCommits = `select count(*) || ' commits; the longest pause was ' || round(max(pause), 1) || ' s' ` +
		`from (select at - lag(at) over () pause from commits)`

	takeCPUs   = `for i in 1 2 3 4; do while :; do :; done & done; wait`
	takeMemory = `while :; do dd if=/dev/zero bs=50M count=1 | { head -c 1 >/dev/null; exec sleep 3600; } & sleep 0.5; done`
)

// runNeighbours runs a database within its reservation beside two hogs, and fails unless the memory hog is the one that pays.
func runNeighbours(ctx context.Context, env *environment) error {
	dir, err := os.MkdirTemp("", "mezzo-demo-db")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program, err := exec.LookPath("sqlite3")
	if err != nil {
		return fmt.Errorf("%w: run `test/deps.sh demo`", err)
	}
	img, err := imagetest.WithPrograms(filepath.Join(dir, "root"), program)
	if err != nil {
		return err
	}
	archive := filepath.Join(dir, "sqlite.tar")
	if err := imagetest.WriteFile(archive, imagetest.Named{Image: img}); err != nil {
		return err
	}

	heading("A database commits five times a second, within its reservation. One neighbour wants all CPUs")
	for _, args := range [][]string{
		{"image", "push", archive, "sqlite"},
		{"run", "--detach", "--name=db", "--cpus=0.5", "--mem=128", "--mem-limit=4096", "upload://sqlite", "sh", "-c", commitForever},
		{"run", "--detach", "--name=cpu-hog", "--cpus=0.1", "--cpu-limit=2", "--mem=32", "upload://sqlite", "sh", "-c", takeCPUs},
	} {
		if err := env.mezzo(ctx, args...); err != nil {
			return err
		}
	}
	heading("Another has reserved 32 MiB, and takes all memory. It is killed, and mezzo says why")
	err = env.mezzo(ctx, "run", "--name=memory-hog", "--cpus=0.6", "--mem=32", "--mem-limit=4096", "upload://sqlite", "sh", "-c", takeMemory)
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		return errors.Join(errors.New("the memory hog should have failed"), err)
	}
	heading("The database still runs")
	if err := env.mezzo(ctx, "exec", "db", "--", "sqlite3", "/tmp/db", countCommits); err != nil {
		return err
	}
	return env.mezzo(ctx, "kill", "db", "cpu-hog")
}
