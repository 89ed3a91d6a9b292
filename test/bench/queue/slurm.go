package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mezzo/internal/pause"
	"mezzo/internal/setns"
)

// slurmConf has only what one machine needs. Slurm gives each task a CPU, and uses no cgroups, like mezzo's agent here.
const slurmConf = `ClusterName=bench
SlurmctldHost=localhost(127.0.0.1)
AuthInfo=socket=DIR/munge.socket
StateSaveLocation=DIR/state
SlurmdSpoolDir=DIR/spool
SlurmctldPidFile=DIR/slurmctld.pid
SlurmdPidFile=DIR/slurmd.pid
ProctrackType=proctrack/pgid
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
NodeName=localhost NodeAddr=127.0.0.1 CPUs=SLOTS
PartitionName=all Nodes=ALL Default=YES
`

// tunedSlurm makes Slurm start a job as soon as a CPU is free. By default it may wait for seconds, to save work.
const tunedSlurm = "SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1\n"

// slurmDaemons is the first process of its namespaces, so the daemons end with it. The address that is not 127.0.0.1 makes
// the C library resolve IPv4 addresses.
const slurmDaemons = `set -e
mount -t proc proc /proc
hostname localhost
ip link set lo up
ip address add 192.0.2.1/32 dev lo
mungekey --keyfile=munge.key
munged --force --socket=$PWD/munge.socket --key-file=munge.key --log-file=munge.log --pid-file=munge.pid --seed-file=munge.seed
slurmctld -D >slurmctld.log 2>&1 &
slurmd -D >slurmd.log 2>&1`

// slurm is a controller and a node, in namespaces of their own.
type slurm struct {
	load
	daemons *exec.Cmd
}

func startSlurm(ctx context.Context, l load, extra string) (system, error) {
	s := &slurm{load: l}
	conf := strings.NewReplacer("DIR", l.dir, "SLOTS", fmt.Sprint(l.slots)).Replace(slurmConf) + extra
	if err := os.WriteFile(filepath.Join(l.dir, "slurm.conf"), []byte(conf), 0o644); err != nil {
		return nil, err
	}
	s.daemons = s.command(context.WithoutCancel(ctx), "sh", "-c", slurmDaemons)
	s.daemons.Stderr = os.Stderr
	s.daemons.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS, Unshareflags: syscall.CLONE_NEWNS,
	}
	if err := s.daemons.Start(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := s.await(ctx, "idle", "sinfo", "--noheader", "--format=%T"); err != nil {
		log, _ := os.ReadFile(filepath.Join(l.dir, "slurmctld.log")) // it may be missing
		s.stop()
		return nil, fmt.Errorf("its node is not idle: %w\n%s", err, log)
	}
	return s, nil
}

func (s *slurm) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "SLURM_CONF="+filepath.Join(s.dir, "slurm.conf"), "PWD="+s.dir)
	return cmd
}

func (s *slurm) do(ctx context.Context, name string, args ...string) (out string, err error) {
	err = setns.Network(fmt.Sprintf("/proc/%d/ns/net", s.daemons.Process.Pid), func() (err error) {
		out, err = output(s.command(ctx, name, args...))
		return err
	})
	return out, err
}

// await repeats a command until it prints want. It is slow, so that it takes little from the controller.
func (s *slurm) await(ctx context.Context, want, name string, args ...string) (last error) {
	err := pause.Until(ctx, 500*time.Millisecond, func() bool {
		var out string
		out, last = s.do(ctx, name, args...)
		return last == nil && out == want
	})
	return errors.Join(err, last)
}

func (s *slurm) submit(ctx context.Context) error {
	_, err := s.do(ctx, "sbatch", fmt.Sprint("--array=0-", s.tasks-1), "--wrap=: >"+s.marks+"/$SLURM_ARRAY_TASK_ID")
	return err
}

func (s *slurm) wait(ctx context.Context) error { return s.await(ctx, "", "squeue", "--noheader") }

func (s *slurm) stop() {
	_ = s.daemons.Process.Kill()
	_ = s.daemons.Wait() // the measurement is over
}
