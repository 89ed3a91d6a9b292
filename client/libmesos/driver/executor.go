package driver

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/client/executor"
)

// Executor contains the callbacks that the framework implements, as in Mesos's interface of the
// same name. If one returns an error, the driver aborts.
type Executor interface {
	Registered(*v1.ExecutorInfo, *v1.FrameworkInfo, *v1.AgentInfo) error
	Reregistered(*v1.AgentInfo) error
	Disconnected() error
	LaunchTask(*v1.TaskInfo) error
	KillTask(*v1.TaskID) error
	FrameworkMessage([]byte) error
	Shutdown() error
	Error(string) error
}

// ExecutorConfig configures an ExecutorDriver.
type ExecutorConfig struct {
	// FromEnv returns the settings that the agent passed to this process. nil selects
	// executor.FromEnv, called once for all drivers.
	FromEnv func() (executor.Config, error)
	Log     *slog.Logger
	// Enter, if not nil, runs on the callback goroutine before the first callback, and the function
	// that it returns runs after the last. The JNI bindings use them to attach the thread to the
	// JVM.
	Enter func() (leave func())
	// Kill ends the executor's processes after the grace period of a shutdown. nil sends
	// SIGKILL to the process group, unless MESOS_LOCAL is set.
	Kill func()
}

const (
	// defaultGrace is how long an executor may take to shut down if the agent sets no grace period.
	defaultGrace = 5 * time.Second
	// stopTimeout limits the wait after Stop. An executor driver waits for its last status updates
	// to be acknowledged. A scheduler driver waits for a master, in order to send TEARDOWN.
	stopTimeout = 15 * time.Second
)

// ExecutorDriver behaves like Mesos's MesosExecutorDriver. All methods may be called at any time
// by any goroutine, including from the callbacks of the Executor.
//
// The embedded lifecycle has two queues, each with its own goroutine: d.callback queues the
// framework's code for the callback goroutine, and d.call queues network calls for the call goroutine.
type ExecutorDriver struct {
	*lifecycle
	cfg      ExecutorConfig
	executor Executor
	client   *executor.Client // set by connect, which the call goroutine runs first; nil if connect failed
	runDone  chan struct{}    // closed when client.Run has returned, or connect has failed
	stopping chan struct{}    // closed after Stop, once all queued status updates were handed to the client

	mu         sync.Mutex
	registered bool // Registered was called
}

// fromEnv reads the environment only once, because executor.FromEnv removes the agent's token from it.
var fromEnv = sync.OnceValues(executor.FromEnv)

// NewExecutorDriver returns a driver that is not started.
func NewExecutorDriver(cfg ExecutorConfig, e Executor) *ExecutorDriver {
	if cfg.FromEnv == nil {
		cfg.FromEnv = fromEnv
	}
	if cfg.Kill == nil {
		cfg.Kill = killGroup
	}
	return &ExecutorDriver{lifecycle: newLifecycle(), cfg: cfg, executor: e, runDone: make(chan struct{}), stopping: make(chan struct{})}
}

// killGroup kills all processes of the executor, except in tests that set MESOS_LOCAL, as in Mesos.
func killGroup() {
	if os.Getenv("MESOS_LOCAL") == "" {
		_ = syscall.Kill(0, syscall.SIGKILL) // ends this process, too
	}
}

// Start subscribes the executor. Problems are reported to Executor.Error.
func (d *ExecutorDriver) Start() Status { return d.begin(d.cfg.Enter, d.connect) }

// connect subscribes the executor. The driver ends when client.Run returns.
func (d *ExecutorDriver) connect() {
	cfg, err := d.cfg.FromEnv()
	if err == nil {
		cfg.Log = d.cfg.Log
		d.client, err = executor.New(cfg)
	}
	if err != nil {
		close(d.runDone)
		d.callback(func() error {
			_ = d.executor.Error(err.Error()) // the driver ends in any case
			return err                        // a failed callback aborts the driver
		})
		return
	}
	go func() {
		err := d.client.Run(d.ctx, d.handler(cmp.Or(cfg.ShutdownGracePeriod, defaultGrace)))
		if err != nil && d.ctx.Err() == nil {
			d.cfg.Log.Warn("the executor's subscription failed; the driver aborts", "err", err)
		}
		close(d.runDone)
		d.end(Aborted, nil)
	}()
}

// handler returns functions that queue the Executor's callback for each event, so that they return at
// once. Only Shutdown waits, until the Executor has shut down and its last updates were sent.
func (d *ExecutorDriver) handler(grace time.Duration) executor.Handler {
	return executor.Handler{
		Subscribed: func(_ context.Context, s *wire.Event_Subscribed) error {
			d.mu.Lock()
			reregistered := d.registered
			d.registered = true
			d.mu.Unlock()
			d.callback(func() error {
				if reregistered {
					return d.executor.Reregistered(s.GetAgentInfo())
				}
				return d.executor.Registered(s.GetExecutorInfo(), s.GetFrameworkInfo(), s.GetAgentInfo())
			})
			return nil
		},
		Disconnected: func(context.Context, error) error {
			d.callback(d.executor.Disconnected)
			return nil
		},
		Launch: func(_ context.Context, t *v1.TaskInfo) error {
			d.callback(func() error { return d.executor.LaunchTask(t) })
			return nil
		},
		Kill: func(_ context.Context, k *wire.Event_Kill) error {
			d.callback(func() error { return d.executor.KillTask(k.GetTaskId()) })
			return nil
		},
		Message: func(_ context.Context, data []byte) error {
			d.callback(func() error { return d.executor.FrameworkMessage(data) })
			return nil
		},
		Error: func(_ context.Context, message string) error {
			d.callback(func() error { return d.executor.Error(message) })
			return nil
		},
		Shutdown: func(ctx context.Context) error {
			time.AfterFunc(grace, d.cfg.Kill)
			// client.Run may end as soon as this function returns, so wait for Executor.Shutdown and
			// for the status updates that it sends. Those updates go through the call queue, so
			// signalDone is queued there behind them.
			done := make(chan struct{})
			signalDone := func() { close(done) }
			queued := d.callbacks.push(func() {
				if d.Status() == Running {
					_ = d.executor.Shutdown() // the driver ends in any case
				}
				if !d.calls.push(signalDone) { // push fails if the driver has ended
					signalDone()
				}
			})
			if queued {
				select {
				case <-done:
				case <-d.stopping: // no more updates can follow, and Executor.Shutdown may be blocked in d.Join
				case <-ctx.Done():
				}
			}
			return nil
		},
	}
}

// SendStatusUpdate reports the state of a task. If the agent is restarting, the update is sent
// when it is back.
func (d *ExecutorDriver) SendStatusUpdate(s *v1.TaskStatus) Status {
	return d.call(func(ctx context.Context) {
		if d.client == nil {
			return // connect failed
		}
		if err := d.client.Update(ctx, s); err != nil && ctx.Err() == nil {
			d.cfg.Log.Warn("can't send a status update", "task_id", s.GetTaskId().GetValue(), "state", s.GetState(), "err", err)
		}
	})
}

// SendFrameworkMessage sends data to the scheduler. The message can be lost.
func (d *ExecutorDriver) SendFrameworkMessage(data []byte) Status {
	return d.call(func(ctx context.Context) {
		if d.client == nil {
			return // connect failed
		}
		if err := d.client.Message(ctx, data); err != nil && !errors.Is(err, executor.ErrDisconnected) && ctx.Err() == nil {
			d.cfg.Log.Warn("can't send a message to the scheduler", "err", err)
		}
	})
}

// Stop stops the driver and returns immediately. In the background, the client waits up to
// stopTimeout for the agent to acknowledge the remaining status updates.
func (d *ExecutorDriver) Stop() Status {
	return d.end(Stopped, func(context.Context) {
		if d.client == nil {
			return // connect failed
		}
		close(d.stopping)
		d.client.Stop()
		select {
		case <-d.runDone:
		case <-time.After(stopTimeout):
		}
	})
}
