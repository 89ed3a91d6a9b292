package driver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/scheduler"
)

// Scheduler is implemented by the framework. A method that returns an error aborts the
// driver.
type Scheduler interface {
	Registered(*v1.FrameworkID, *v1.MasterInfo) error
	Reregistered(*v1.MasterInfo) error
	Disconnected() error
	ResourceOffers([]*v1.Offer) error
	OfferRescinded(*v1.OfferID) error
	StatusUpdate(*v1.TaskStatus) error
	FrameworkMessage(*v1.ExecutorID, *v1.AgentID, []byte) error
	AgentLost(*v1.AgentID) error
	ExecutorLost(executor *v1.ExecutorID, agent *v1.AgentID, status int) error
	Error(string) error
}

// SchedulerConfig configures a SchedulerDriver.
type SchedulerConfig struct {
	Master          string // an address for election.Parse, or "local" to start a private cluster
	Framework       *v1.FrameworkInfo
	SuppressedRoles []string
	// Acknowledge makes the driver acknowledge updates after StatusUpdate. Otherwise
	// the framework calls SchedulerDriver.Acknowledge.
	Acknowledge bool
	Credential  *v1.Credential // nil: the login of the environment, if any
	Log         *slog.Logger
	// Enter, if not nil, is called on the callback goroutine before the first callback. The function
	// that it returns is called after the last one. The JNI bindings use Enter to attach the
	// goroutine's thread to the JVM.
	Enter func() (leave func())
}

// SchedulerDriver implements Mesos's MesosSchedulerDriver on top of scheduler.Client. All methods
// may be called at any time from any goroutine, including from the Scheduler's callbacks.
//
// The embedded lifecycle has two queues, each with its own goroutine: d.callback queues the
// framework's code for the callback goroutine, and d.call queues network calls for the call goroutine.
type SchedulerDriver struct {
	*lifecycle
	cfg       SchedulerConfig
	framework Scheduler
	log       *slog.Logger
	client    *scheduler.Client // set by connect on the call goroutine; nil until then
	sub       *subscription     // tracks whether client is subscribed

	// pendingUpdate is the newest UPDATE_FRAMEWORK call if no master has accepted it, and otherwise nil. It is sent
	// after each SUBSCRIBED, because a new subscription makes the master forget the roles that it has refused. Unless
	// updateRefused is set, it is also sent after each HEARTBEAT. The call goroutine owns both fields.
	pendingUpdate *wire.Call_UpdateFramework
	updateRefused bool

	mu         sync.Mutex
	registered bool // Registered was called
}

// NewSchedulerDriver returns a driver that is not started.
func NewSchedulerDriver(cfg SchedulerConfig, framework Scheduler) *SchedulerDriver {
	cfg.Framework = withDefaults(cfg.Framework)
	return &SchedulerDriver{lifecycle: newLifecycle(), cfg: cfg, framework: framework, log: cfg.Log, sub: newSubscription()}
}

// withDefaults returns a copy of f with the user and hostname filled in if the framework omitted
// them. It also adds the label that makes agents mount libmesos.so into the framework's containers.
func withDefaults(f *v1.FrameworkInfo) *v1.FrameworkInfo {
	f = proto.CloneOf(f)
	if f.GetUser() == "" {
		f.User = proto.String("root")
		if u, err := user.Current(); err == nil {
			f.User = &u.Username
		}
	}
	if f.Hostname == nil {
		if name, err := os.Hostname(); err == nil {
			f.Hostname = &name
		}
	}
	labels.AddLibmesos(f)
	return f
}

// newClient returns a client that uses TLS if the process's environment asks for it, as in Mesos. If the
// framework gives no login, the client takes that of the environment.
func newClient(cfg scheduler.Config) (_ *scheduler.Client, err error) {
	if cfg.Credential == nil {
		if cfg.Credential, err = loginFromEnv(); err != nil {
			return nil, err
		}
	}
	if cfg.TLS, err = scheduler.TLSFromEnv(); err != nil {
		return nil, err
	}
	return scheduler.New(cfg)
}

// Start subscribes the framework. Problems are reported to Scheduler.Error.
func (d *SchedulerDriver) Start() Status { return d.begin(d.cfg.Enter, d.connect) }

// connect creates the client and runs it in the background.
func (d *SchedulerDriver) connect() {
	detector, cleanup, err := newDetector(d.ctx, d.cfg.Master)
	d.cleanup = cleanup
	if err != nil {
		d.fail(fmt.Sprintf("Failed to create a master detector for '%s': %v", election.Redact(d.cfg.Master), err))
		return
	}
	first, err := backoffFromEnv()
	if err != nil {
		d.fail(err.Error())
		return
	}
	// The client must not acknowledge updates itself, because its handler returns before the
	// framework has seen them. See deliverUpdate.
	d.client, err = newClient(scheduler.Config{
		Master:    detector,
		Framework: d.cfg.Framework, SuppressedRoles: d.cfg.SuppressedRoles,
		ExplicitAcknowledge: true, Credential: d.cfg.Credential, Log: d.log, MinBackoff: first,
	})
	if err != nil {
		d.fail(err.Error())
		return
	}
	go func() {
		err := d.client.Run(d.ctx, d.handler())
		d.sub.set(finished)
		if err != nil && d.ctx.Err() == nil {
			d.fail(errorMessage(err))
		}
	}()
}

// fail reports an error to the framework and aborts the driver.
func (d *SchedulerDriver) fail(message string) {
	d.callback(func() error {
		_ = d.framework.Error(message) // the driver ends in any case
		return errors.New(message)     // a failed callback aborts the driver
	})
}

// errorMessage returns the text of the master's error, without the client library's prefix.
func errorMessage(err error) string {
	var frameworkErr *scheduler.FrameworkError
	var refused *scheduler.RefusedError
	switch {
	case errors.As(err, &frameworkErr):
		return frameworkErr.Message
	case errors.As(err, &refused) && refused.Message != "":
		return refused.Message
	}
	return err.Error()
}

// Stop stops the driver. Unless failover is set, it also tears down the framework and its tasks.
func (d *SchedulerDriver) Stop(failover bool) Status {
	if failover {
		return d.end(Stopped, nil)
	}
	return d.end(Stopped, d.tearDown)
}

// tearDown sends TEARDOWN, which needs a subscription. If there is none, it waits up to stopTimeout
// for the next one. It does not wait if the framework has no ID and no SUBSCRIBE is in flight, since
// there is then nothing to tear down.
func (d *SchedulerDriver) tearDown(ctx context.Context) {
	if d.client == nil {
		return // connect failed
	}
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	d.sub.markStopping() // from now on, a framework without an ID sends no further SUBSCRIBE
	for {
		phase, changed := d.sub.current()
		if phase == subscribed {
			err := d.client.Teardown(ctx)
			if !errors.Is(err, scheduler.ErrDisconnected) {
				d.logCallError("TEARDOWN", err)
				return
			}
		}
		neverRegistered := phase == disconnected && d.client.FrameworkID() == nil
		if phase == finished || neverRegistered {
			return
		}
		select {
		case <-changed:
		case <-timeout.C:
			d.log.Warn("TEARDOWN timed out; the master will remove the framework after its failover timeout",
				"framework_id", d.client.FrameworkID().GetValue())
			return
		}
	}
}

// subscribedClient returns the client, or nil if it is not subscribed. It must be called on the call
// goroutine.
func (d *SchedulerDriver) subscribedClient() *scheduler.Client {
	if phase, _ := d.sub.current(); phase != subscribed {
		return nil
	}
	return d.client
}

// logCallError logs a failed call, unless the driver has ended.
func (d *SchedulerDriver) logCallError(call string, err error) {
	if err != nil && d.ctx.Err() == nil {
		d.log.Warn("call failed", "call", call, "err", err)
	}
}

// handler returns a Handler that queues the Scheduler's callback for each event.
func (d *SchedulerDriver) handler() scheduler.Handler {
	return scheduler.Handler{
		Subscribing:  func(context.Context, string) error { return d.sub.begin(d.client.FrameworkID() != nil) },
		Subscribed:   d.onSubscribed,
		Disconnected: d.onDisconnected,
		Event: func(_ context.Context, ev *wire.Event) error {
			if ev.GetType() == wire.Event_HEARTBEAT {
				d.call(d.retryPendingUpdate)
			}
			return nil
		},
		Offers: func(_ context.Context, offers []*v1.Offer) error {
			d.callback(func() error { return d.framework.ResourceOffers(offers) })
			return nil
		},
		Rescind: func(_ context.Context, id *v1.OfferID) error {
			d.callback(func() error { return d.framework.OfferRescinded(id) })
			return nil
		},
		Update: func(_ context.Context, s *v1.TaskStatus) error {
			d.deliverUpdate(s)
			return nil
		},
		Message: func(_ context.Context, m *wire.Event_Message) error {
			d.callback(func() error { return d.framework.FrameworkMessage(m.GetExecutorId(), m.GetAgentId(), m.GetData()) })
			return nil
		},
		Failure: func(_ context.Context, f *wire.Event_Failure) error {
			d.callback(func() error {
				if f.GetExecutorId() == nil {
					return d.framework.AgentLost(f.GetAgentId())
				}
				return d.framework.ExecutorLost(f.GetExecutorId(), f.GetAgentId(), int(f.GetStatus()))
			})
			return nil
		},
	}
}

func (d *SchedulerDriver) onSubscribed(ctx context.Context, s *wire.Event_Subscribed) error {
	d.sub.set(subscribed)
	d.call(d.sendPendingUpdate) // before any call that the callback below makes
	d.mu.Lock()
	reregistered := d.registered
	d.registered = true
	d.mu.Unlock()
	d.callback(func() error {
		if reregistered {
			return d.framework.Reregistered(s.GetMasterInfo())
		}
		return d.framework.Registered(s.GetFrameworkId(), s.GetMasterInfo())
	})
	return nil
}

func (d *SchedulerDriver) onDisconnected(context.Context, error) error {
	// A failed attempt to subscribe also ends up here, but the framework is not notified of it.
	if previous := d.sub.set(disconnected); previous == subscribed {
		d.callback(d.framework.Disconnected)
	}
	return nil
}

// deliverUpdate passes a status to the framework, and then acknowledges it if cfg.Acknowledge is
// set.
func (d *SchedulerDriver) deliverUpdate(s *v1.TaskStatus) {
	logRefusal(d.log, s)
	d.callback(func() error {
		if err := d.framework.StatusUpdate(s); err != nil {
			return err
		}
		if d.cfg.Acknowledge {
			d.Acknowledge(s)
		}
		return nil
	})
}

// reportNotLaunched generates terminal status updates for tasks whose launch was not sent or was
// rejected. Partition-aware frameworks get TASK_DROPPED instead of TASK_LOST.
func (d *SchedulerDriver) reportNotLaunched(tasks []*v1.TaskInfo, state v1.TaskState, reason v1.TaskStatus_Reason, message string) {
	if state == v1.TaskState_TASK_LOST && d.partitionAware() {
		state = v1.TaskState_TASK_DROPPED
	}
	for _, t := range tasks {
		d.deliverUpdate(&v1.TaskStatus{
			TaskId: t.GetTaskId(), AgentId: t.GetAgentId(), State: state.Enum(), Reason: reason.Enum(),
			Source: v1.TaskStatus_SOURCE_MASTER.Enum(), Message: &message,
			Timestamp: proto.Float64(float64(time.Now().UnixNano()) / 1e9),
		})
	}
}

func (d *SchedulerDriver) partitionAware() bool {
	return slices.ContainsFunc(d.cfg.Framework.GetCapabilities(), func(c *v1.FrameworkInfo_Capability) bool {
		return c.GetType() == v1.FrameworkInfo_Capability_PARTITION_AWARE
	})
}
