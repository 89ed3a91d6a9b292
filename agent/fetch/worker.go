package fetch

import (
	"context"
	"crypto/x509"
	"encoding/gob"
	"io"
	"os"
	"path"
	"syscall"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/fetch/jail"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/pause"
	"mezzo/internal/reexec"
	"mezzo/internal/tenantfs/tarball"
)

var workerHelper = reexec.Helper{Name: "mezzo-fetcher", Lifetime: reexec.Attached, Procs: 2}

// The descriptors of stepIO's files in a worker.
const (
	sandboxFD = 3
	sourceFD  = 4
)

// init turns this process into a worker if a Fetcher started it as one; it then does not return.
func init() {
	if workerHelper.IsThisProcess() {
		w := &worker{out: &messageWriter{to: os.Stdout}, meter: newMeter()}
		_ = w.out.send(resultMessage, encodeResult(w.run())) // the agent notices a missing result
		os.Exit(0)
	}
}

// worker is the child process that performs one step with the privileges of the task's user.
type worker struct {
	step
	uri   uri
	out   *messageWriter
	meter *meter
}

// run reads the step, confines the process, and performs the step. The agent cancels it by closing stdin.
func (w *worker) run() error {
	if err := gob.NewDecoder(os.Stdin).Decode(&w.step); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	message := &v1.CommandInfo_URI{}
	err := proto.Unmarshal(w.URI, message)
	if err == nil {
		w.uri, err = parse(message)
	}
	if err != nil {
		return err
	}
	if w.Action.downloads() && w.uri.kind == kindHTTP {
		_, _ = x509.SystemCertPool() // loads the certificates while their files are in view; TLS reports a failure
	}
	var dir *os.File
	if w.Action != downloadToCache {
		syscall.CloseOnExec(sandboxFD) // the Hadoop client does not need it
		dir = os.NewFile(sandboxFD, "the sandbox")
		defer dir.Close()
	}
	if err := jail.Enter(w.Jail, dir); err != nil {
		return err
	}
	go func() {
		for pause.For(ctx, w.ProgressInterval/4) == nil {
			_ = w.out.send(progressMessage, w.meter.encode()) // if the agent is gone, ctx ends
		}
	}()
	return w.perform(ctx)
}

// perform does the step's action. The working directory is the sandbox, if the action has one.
func (w *worker) perform(ctx context.Context) error {
	if w.Action == downloadToCache {
		return w.download(ctx, cacheTarget{w.out})
	}
	root, err := os.OpenRoot(".")
	if err != nil {
		return err
	}
	defer root.Close()
	s := sandbox{root}
	var source *os.File
	switch w.Action {
	case downloadToSandbox:
		return s.writeFile(w.uri, func(to target) error { return w.download(ctx, to) })
	case unpackInSandbox:
		if source, err = root.OpenFile(w.uri.dest, openFlags, 0); err != nil {
			return err
		}
	default:
		source = os.NewFile(sourceFD, "the cached file")
	}
	defer source.Close()
	if w.Action == copyFromCache {
		return s.writeFile(w.uri, func(to target) error { return copyAll(ctx, to, source, nil) })
	}
	limits := tarball.Limits{Bytes: w.MaxExtractBytes, Entries: int64(w.MaxFiles), Time: maxExtractTime}
	x := &extraction{ctx: ctx, sandbox: s, dir: path.Dir(w.uri.dest), limits: limits, meter: w.meter}
	return x.run(w.uri, source)
}
