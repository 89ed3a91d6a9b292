// Package schedulertest runs frameworks for tests. With a Recorder, a test drives a framework step by step. A
// framework that must answer offers by itself passes its own handlers to Run.
package schedulertest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/client/election"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
)

// Info describes a framework whose tasks run as root.
func Info(name string, capabilities ...v1.FrameworkInfo_Capability_Type) *v1.FrameworkInfo {
	info := &v1.FrameworkInfo{Name: &name, User: new("root")}
	for _, kind := range capabilities {
		info.Capabilities = append(info.Capabilities, &v1.FrameworkInfo_Capability{Type: kind.Enum()})
	}
	return info
}

// Scalar returns an unreserved resource, such as 0.5 "cpus".
func Scalar(name string, value float64) *v1.Resource {
	return &v1.Resource{Name: &name, Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: &value}}
}

// Launch returns the operation that launches tasks.
func Launch(tasks ...*v1.TaskInfo) *v1.Offer_Operation {
	return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: tasks}}
}

// Sum returns the amount of a scalar resource in all offers.
func Sum(offers []*v1.Offer, name string) (sum float64) {
	for _, o := range offers {
		for _, r := range o.GetResources() {
			if r.GetName() == name {
				sum += r.GetScalar().GetValue()
			}
		}
	}
	return sum
}

// New returns a client for masters, which has the format of the --master flag.
func New(t testing.TB, masters string, cfg scheduler.Config) *scheduler.Client {
	t.Helper()
	var err error
	if cfg.Master, err = election.Parse(masters); err != nil {
		t.Fatal(err)
	}
	c, err := scheduler.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Run runs a client until the test ends or stop is called. If the client ends earlier with an error, the test fails.
func Run(t testing.TB, c *scheduler.Client, h scheduler.Handler) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(ctx, h); err != nil && ctx.Err() == nil {
			t.Errorf("framework %s has ended: %v", c.FrameworkID().GetValue(), err)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// Recorder is a framework that keeps its offers, and records all other events.
type Recorder struct {
	*scheduler.Client
	Stop func() // disconnects the framework, which releases its offers

	mu       sync.Mutex
	offers   []*v1.Offer                 // neither used nor rescinded yet
	statuses map[string][]*v1.TaskStatus // by task ID, oldest first
	events   []*wire.Event               // oldest first
}

// Record runs a client as a Recorder.
func Record(t testing.TB, c *scheduler.Client) *Recorder {
	r := &Recorder{Client: c, statuses: map[string][]*v1.TaskStatus{}}
	r.Stop = Run(t, c, scheduler.Handler{
		Event:  r.record,
		Offers: func(context.Context, []*v1.Offer) error { return nil }, // without it, the client declines
	})
	return r
}

func (r *Recorder) record(_ context.Context, ev *wire.Event) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, ev)
	r.offers = append(r.offers, ev.GetOffers().GetOffers()...)
	r.offers = slices.DeleteFunc(r.offers, func(o *v1.Offer) bool { return proto.Equal(o.GetId(), ev.GetRescind().GetOfferId()) })
	if s := ev.GetUpdate().GetStatus(); s != nil {
		id := s.GetTaskId().GetValue()
		r.statuses[id] = append(r.statuses[id], s)
	}
	return nil
}

// Last returns the newest event for which match returns true, or nil.
func (r *Recorder) Last(match func(*wire.Event) bool) *wire.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ev := range slices.Backward(r.events) {
		if match(ev) {
			return ev
		}
	}
	return nil
}

// Offers returns the outstanding offers.
func (r *Recorder) Offers() []*v1.Offer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.offers)
}

// TakeOffers returns the outstanding offers, and forgets them.
func (r *Recorder) TakeOffers() (offers []*v1.Offer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	offers, r.offers = r.offers, nil
	return offers
}

// AwaitOffers waits until the outstanding offers together are enough, and takes them.
func (r *Recorder) AwaitOffers(t testing.TB, enough func([]*v1.Offer) bool) (offers []*v1.Offer) {
	t.Helper()
	testenv.Until(t, "enough is offered", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		if enough(r.offers) {
			offers, r.offers = r.offers, nil
		}
		return offers != nil
	})
	return offers
}

// AwaitOffer waits for an offer that fits, and declines all others so that the master merges them.
func (r *Recorder) AwaitOffer(t testing.TB, fits func(*v1.Offer) bool) (found *v1.Offer) {
	t.Helper()
	testenv.Until(t, "an offer fits", func() bool {
		for _, o := range r.TakeOffers() {
			if found == nil && fits(o) {
				found = o
			} else {
				_ = r.Decline(t.Context(), &v1.Filters{RefuseSeconds: new(0.0)}, o) // the offer may already have been rescinded
			}
		}
		return found != nil
	})
	return found
}

// Perform accepts offers with operations, and asks for the rest to be offered again at once.
func (r *Recorder) Perform(t testing.TB, offers []*v1.Offer, ops ...*v1.Offer_Operation) {
	t.Helper()
	if err := r.Accept(t.Context(), offers, ops, &v1.Filters{RefuseSeconds: new(0.0)}); err != nil {
		t.Fatal(err)
	}
}

// Statuses returns the statuses of a task, oldest first.
func (r *Recorder) Statuses(task string) []*v1.TaskStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.statuses[task])
}

// Tasks returns the IDs of the tasks that have a status.
func (r *Recorder) Tasks() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.statuses {
		ids = append(ids, id)
	}
	return ids
}

// AwaitLatest waits until the latest status of a task has a state, and returns that status.
func (r *Recorder) AwaitLatest(t testing.TB, task string, state v1.TaskState) (latest *v1.TaskStatus) {
	t.Helper()
	testenv.Until(t, fmt.Sprint(task, " is ", state), func() bool {
		if all := r.Statuses(task); len(all) > 0 {
			latest = all[len(all)-1]
		}
		return latest != nil && latest.GetState() == state
	})
	return latest
}

// AwaitFirst waits until a task has reached a state or has ended, and returns the first status that says so.
func (r *Recorder) AwaitFirst(t testing.TB, task string, state v1.TaskState) *v1.TaskStatus {
	t.Helper()
	i := -1
	testenv.Until(t, fmt.Sprint(task, " is ", state, " or has ended"), func() bool {
		i = slices.IndexFunc(r.Statuses(task), func(s *v1.TaskStatus) bool { return s.GetState() == state || scheduler.Ended(s.GetState()) })
		return i >= 0
	})
	return r.Statuses(task)[i]
}
