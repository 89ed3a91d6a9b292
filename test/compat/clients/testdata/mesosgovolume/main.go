// Command mesosgovolume is a test scheduler that takes a persistent volume through its life cycle
// with the mesos-go library (v1 HTTP API). It is built in GOPATH mode against Debian's package of
// the library and contains no mezzo code.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/encoding/codecs"
	"github.com/mesos/mesos-go/api/v1/lib/httpcli"
	"github.com/mesos/mesos-go/api/v1/lib/httpcli/httpsched"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler/calls"
)

var (
	master   = flag.String("master", "127.0.0.1:5050", "host:port of the master")
	codec    = flag.String("codec", "protobuf", "protobuf or json")
	refined  = flag.Bool("refined", false, "subscribe with MULTI_ROLE and RESERVATION_REFINEMENT")
	deadline = flag.Duration("deadline", 2*time.Minute, "time limit for the whole run")
)

const (
	role, principal = "db", "ops"
	volumeID        = "data"
)

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), *deadline)
	defer cancel()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "mesosgovolume:", err)
		os.Exit(1)
	}
	fmt.Println("all resources released")
}

// The steps of the test, in order. Each is triggered by an offer.
const (
	stepWrite   = iota // in one ACCEPT: reserve, create the volume, and launch a task that writes to it
	stepRead           // launch a task that reads the file
	stepRelease        // destroy the volume and unreserve the resources
	stepVerify         // wait for an offer without reservations
)

// framework is the scheduler's state. A step that launches a task ends when the task finishes.
type framework struct {
	caller  calls.Caller
	step    int
	waiting bool // the current step's task has not finished yet
	done    bool
}

func run(ctx context.Context) error {
	c := codecs.ByMediaType[codecs.MediaTypeProtobuf]
	if *codec == "json" {
		c = codecs.ByMediaType[codecs.MediaTypeJSON]
	}
	f := &framework{caller: httpsched.NewCaller(httpcli.New(
		httpcli.Endpoint("http://"+*master+"/api/v1/scheduler"), httpcli.Codec(c), httpcli.Do(httpcli.With(httpcli.Timeout(*deadline))),
	))}
	info := &mesos.FrameworkInfo{User: "root", Name: "mesosgovolume-" + *codec, Principal: stringPtr(principal), Role: stringPtr(role)}
	if *refined {
		info.Role, info.Roles = nil, []string{role}
		info.Capabilities = []mesos.FrameworkInfo_Capability{
			{Type: mesos.FrameworkInfo_Capability_MULTI_ROLE}, {Type: mesos.FrameworkInfo_Capability_RESERVATION_REFINEMENT},
		}
	}
	resp, err := f.caller.Call(ctx, calls.Subscribe(info))
	if err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	defer resp.Close()
	for !f.done {
		var e scheduler.Event
		if err := resp.Decode(&e); errors.Is(err, io.EOF) {
			return errors.New("the stream ended")
		} else if err != nil {
			return fmt.Errorf("decode: %w", err)
		}
		if err := f.handle(ctx, &e); err != nil {
			return fmt.Errorf("step %d: %w", f.step, err)
		}
	}
	return calls.CallNoData(ctx, f.caller, &scheduler.Call{Type: scheduler.Call_TEARDOWN})
}

func (f *framework) handle(ctx context.Context, e *scheduler.Event) error {
	switch e.GetType() {
	case scheduler.Event_SUBSCRIBED:
		// Add the framework ID to all later calls.
		id, inner := e.GetSubscribed().GetFrameworkID().GetValue(), f.caller
		f.caller = calls.CallerFunc(func(ctx context.Context, c *scheduler.Call) (mesos.Response, error) {
			c.FrameworkID = &mesos.FrameworkID{Value: id}
			return inner.Call(ctx, c)
		})
	case scheduler.Event_OFFERS:
		for i := range e.GetOffers().GetOffers() {
			o := &e.GetOffers().Offers[i]
			ops, err := f.operations(o)
			if err != nil {
				return err
			}
			// An ACCEPT without operations declines the offer.
			if err := calls.CallNoData(ctx, f.caller,
				calls.Accept(calls.OfferOperations(ops).WithOffers(o.ID)).With(calls.RefuseSeconds(0))); err != nil {
				return err
			}
		}
	case scheduler.Event_UPDATE:
		return f.update(ctx, e.GetUpdate().GetStatus())
	case scheduler.Event_ERROR:
		return errors.New(e.GetError().GetMessage())
	}
	return nil
}

// operations returns the operations that the current step applies to an offer, if any.
func (f *framework) operations(o *mesos.Offer) ([]mesos.Offer_Operation, error) {
	if f.waiting {
		return nil, nil
	}
	volume, reserved := f.find(o)
	switch f.step {
	case stepWrite:
		f.waiting = true
		return []mesos.Offer_Operation{
			calls.OpReserve(f.reserved("cpus", 0.5), f.reserved("mem", 64), f.reserved("disk", 32)), calls.OpCreate(f.volume()),
			f.launch(o, "writer", "echo kept > data/file"),
		}, nil
	case stepRead:
		if volume == nil {
			return nil, nil // wait until the writer's volume is offered again
		}
		f.waiting = true
		return []mesos.Offer_Operation{f.launch(o, "reader", "grep -q kept data/file")}, nil
	case stepRelease:
		if volume == nil {
			return nil, nil
		}
		f.step = stepVerify
		return []mesos.Offer_Operation{
			calls.OpDestroy(f.volume()), calls.OpUnreserve(f.reserved("cpus", 0.5), f.reserved("mem", 64), f.reserved("disk", 32)),
		}, nil
	default: // stepVerify
		f.done = !reserved
		return nil, nil
	}
}

// find returns the volume if the offer contains it, and reports whether any resource is reserved.
func (f *framework) find(o *mesos.Offer) (volume *mesos.Resource, reserved bool) {
	for i := range o.Resources {
		r := &o.Resources[i]
		reserved = reserved || r.GetRole() == role || len(r.GetReservations()) > 0
		if r.GetDisk().GetPersistence().GetID() == volumeID {
			volume = r
		}
	}
	return volume, reserved
}

// reserved returns a scalar resource that is reserved for our role, in the format that -refined
// selects.
func (f *framework) reserved(name string, amount float64) mesos.Resource {
	r := mesos.Resource{Name: name, Type: mesos.SCALAR.Enum(), Scalar: &mesos.Value_Scalar{Value: amount}}
	if *refined {
		r.Reservations = []mesos.Resource_ReservationInfo{
			{Type: mesos.Resource_ReservationInfo_DYNAMIC.Enum(), Role: stringPtr(role), Principal: stringPtr(principal)},
		}
		r.AllocationInfo = &mesos.Resource_AllocationInfo{Role: stringPtr(role)}
	} else {
		r.Role, r.Reservation = stringPtr(role), &mesos.Resource_ReservationInfo{Principal: stringPtr(principal)}
	}
	return r
}

func (f *framework) volume() mesos.Resource {
	r := f.reserved("disk", 32)
	r.Disk = &mesos.Resource_DiskInfo{
		Persistence: &mesos.Resource_DiskInfo_Persistence{ID: volumeID, Principal: stringPtr(principal)},
		Volume:      &mesos.Volume{ContainerPath: "data", Mode: mesos.RW.Enum()},
	}
	return r
}

func (f *framework) launch(o *mesos.Offer, id, command string) mesos.Offer_Operation {
	fmt.Println("launch", id)
	return calls.OpLaunch(mesos.TaskInfo{
		Name: id, TaskID: mesos.TaskID{Value: id}, AgentID: o.AgentID, Command: &mesos.CommandInfo{Value: stringPtr(command)},
		Resources: []mesos.Resource{f.reserved("cpus", 0.5), f.reserved("mem", 64), f.volume()},
	})
}

// update prints and acknowledges a status, and advances to the next step if the task has finished.
func (f *framework) update(ctx context.Context, s mesos.TaskStatus) error {
	fmt.Println(s.TaskID.Value, s.GetState(), s.GetMessage())
	if len(s.GetUUID()) > 0 {
		if err := calls.CallNoData(ctx, f.caller, calls.Acknowledge(s.GetAgentID().GetValue(), s.TaskID.Value, s.UUID)); err != nil {
			return fmt.Errorf("acknowledge: %w", err)
		}
	}
	switch s.GetState() {
	case mesos.TASK_FINISHED:
		f.step, f.waiting = f.step+1, false
	case mesos.TASK_STAGING, mesos.TASK_STARTING, mesos.TASK_RUNNING:
	default:
		return fmt.Errorf("%s is %s: %s", s.TaskID.Value, s.GetState(), s.GetMessage())
	}
	return nil
}

func stringPtr(s string) *string { return &s }
