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

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/election"
	"mezzo/scheduler"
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
	ExecutorLost(*v1.ExecutorID, *v1.AgentID, int) error
	Error(string) error
}

// SchedulerConfig configures a SchedulerDriver.
type SchedulerConfig struct {
	Master          string // as election.Parse reads it, or "local": a cluster for this driver alone
	Framework       *v1.FrameworkInfo
	SuppressedRoles []string
	// Acknowledge has the driver acknowledge updates after StatusUpdate. Otherwise
	// the framework calls SchedulerDriver.Acknowledge.
	Acknowledge bool
	Credential  *v1.Credential // nil: the framework does not log in
	Log         *slog.Logger
	// Enter is called first on the goroutine that calls the Scheduler, and the function
	// that it returns is called last. It may be nil.
	Enter func() (leave func())
}

// SchedulerDriver is a MesosSchedulerDriver. All methods may be called at any time by
// any goroutine, the Scheduler's included.
type SchedulerDriver struct {
	*life
	cfg       SchedulerConfig
	framework Scheduler
	log       *slog.Logger
	client    *scheduler.Client // belongs to the goroutine of the calls; nil before connect
	master    *subscription

	mu         sync.Mutex
	registered bool           // Registered was called
	unsure     []*v1.TaskInfo // launched by calls that the master may or may not have received
}

// NewSchedulerDriver returns a driver that is not started.
func NewSchedulerDriver(cfg SchedulerConfig, framework Scheduler) *SchedulerDriver {
	cfg.Framework = complete(cfg.Framework)
	return &SchedulerDriver{life: newLife(), cfg: cfg, framework: framework, log: cfg.Log, master: newSubscription()}
}

// complete returns a copy of f with user and hostname, which frameworks may leave out.
func complete(f *v1.FrameworkInfo) *v1.FrameworkInfo {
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

// newClient returns a client that uses TLS if the process's environment asks for it, as in Mesos.
func newClient(cfg scheduler.Config) (_ *scheduler.Client, err error) {
	if cfg.TLS, err = scheduler.TLSFromEnv(); err != nil {
		return nil, err
	}
	return scheduler.New(cfg)
}

// Start subscribes the framework. Problems are reported to Scheduler.Error.
func (d *SchedulerDriver) Start() Status { return d.begin(d.cfg.Enter, d.connect) }

func (d *SchedulerDriver) connect() {
	detector, leave, err := detect(d.ctx, d.cfg.Master)
	d.leave = leave
	if err != nil {
		d.fail(fmt.Sprintf("Failed to create a master detector for '%s': %v", election.Redact(d.cfg.Master), err))
		return
	}
	first, longest, err := backoff()
	if err != nil {
		d.fail(err.Error())
		return
	}
	d.client, err = newClient(scheduler.Config{
		Master:    d.master.watched(detector, func() bool { return d.client.FrameworkID() != nil }),
		Framework: d.cfg.Framework, SuppressedRoles: d.cfg.SuppressedRoles,
		ExplicitAcknowledge: true, Credential: d.cfg.Credential, Log: d.log, MinBackoff: first, MaxBackoff: longest,
	})
	if err != nil {
		d.fail(err.Error())
		return
	}
	go func() {
		err := d.client.Run(d.ctx, d.handler())
		d.master.set(over)
		if err != nil && d.ctx.Err() == nil {
			d.fail(message(err))
		}
	}()
}

// fail reports an error to the framework and aborts the driver.
func (d *SchedulerDriver) fail(message string) {
	d.callback(func() error {
		_ = d.framework.Error(message) // the driver ends in any case
		return errors.New(message)
	})
}

// message returns the text of the master's error, without the client library's prefix.
func message(err error) string {
	var said *scheduler.FrameworkError
	var refused *scheduler.RefusedError
	switch {
	case errors.As(err, &said):
		return said.Message
	case errors.As(err, &refused) && refused.Message != "":
		return refused.Message
	}
	return err.Error()
}

// Stop ends the driver. Without failover it also ends the framework and its tasks.
func (d *SchedulerDriver) Stop(failover bool) Status {
	if failover {
		return d.end(Stopped, nil)
	}
	return d.end(Stopped, d.tearDown)
}

// tearDown ends the framework at the master. While there is no subscription, it waits for
// the next one if a master may know the framework: by its ID, or by a SUBSCRIBE whose
// answer has not arrived.
func (d *SchedulerDriver) tearDown(ctx context.Context) {
	if d.client == nil {
		return // connect failed
	}
	patience := time.NewTimer(stopPatience)
	defer patience.Stop()
	d.master.leave()
	for {
		phase, changed := d.master.now()
		if phase == subscribed {
			err := d.client.Teardown(ctx)
			if !errors.Is(err, scheduler.ErrDisconnected) {
				d.judge("TEARDOWN", err)
				return
			}
		}
		if phase == over || phase == away && d.client.FrameworkID() == nil {
			return
		}
		select {
		case <-changed:
		case <-patience.C:
			d.log.Warn("no master answers: the framework ends there after its failover timeout", "framework_id", d.client.FrameworkID().GetValue())
			return
		}
	}
}

// mayCall returns the client if there is a subscription, or nil. It is for the goroutine
// of the calls alone.
func (d *SchedulerDriver) mayCall() *scheduler.Client {
	if phase, _ := d.master.now(); phase != subscribed {
		return nil
	}
	return d.client
}

func (d *SchedulerDriver) judge(call string, err error) {
	if err != nil && d.ctx.Err() == nil {
		d.log.Warn("call failed", "call", call, "err", err)
	}
}

func (d *SchedulerDriver) handler() scheduler.Handler {
	return scheduler.Handler{
		Subscribed:   d.subscribed,
		Disconnected: d.disconnected,
		Offers: func(_ context.Context, offers []*v1.Offer) error {
			d.callback(func() error { return d.framework.ResourceOffers(offers) })
			return nil
		},
		Rescind: func(_ context.Context, id *v1.OfferID) error {
			d.callback(func() error { return d.framework.OfferRescinded(id) })
			return nil
		},
		Update: func(_ context.Context, s *v1.TaskStatus) error {
			d.update(s)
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

func (d *SchedulerDriver) subscribed(ctx context.Context, s *wire.Event_Subscribed) error {
	d.master.set(subscribed)
	d.mu.Lock()
	again := d.registered
	d.registered = true
	unsure := d.unsure
	d.unsure = nil
	d.mu.Unlock()
	d.callback(func() error {
		if again {
			return d.framework.Reregistered(s.GetMasterInfo())
		}
		return d.framework.Registered(s.GetFrameworkId(), s.GetMasterInfo())
	})
	if len(unsure) > 0 {
		d.reconcile(unsure)
	}
	return nil
}

func (d *SchedulerDriver) disconnected(context.Context, error) error {
	if d.master.set(away) == subscribed {
		d.callback(d.framework.Disconnected)
	}
	return nil
}

// update passes a status to the framework and then acknowledges it.
func (d *SchedulerDriver) update(s *v1.TaskStatus) {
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

// lost reports tasks that were never launched.
func (d *SchedulerDriver) lost(tasks []*v1.TaskInfo, state v1.TaskState, reason v1.TaskStatus_Reason, message string) {
	if state == v1.TaskState_TASK_LOST && d.partitionAware() {
		state = v1.TaskState_TASK_DROPPED
	}
	for _, t := range tasks {
		d.update(&v1.TaskStatus{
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
