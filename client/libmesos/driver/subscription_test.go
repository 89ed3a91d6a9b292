package driver

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/recordio"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/testenv"
)

// noCallbacks is a Scheduler that expects no callbacks. Error fails the test, and the other methods
// panic because the embedded interface is nil.
type noCallbacks struct {
	Scheduler
	t *testing.T
}

func (s noCallbacks) Error(message string) error {
	s.t.Errorf("the framework got an error: %s", message)
	return nil
}

// TestStopWithoutSubscription stops a driver before it is subscribed. If the framework has an ID or
// a SUBSCRIBE is in flight, a master may know the framework, so the driver must finish subscribing
// and send TEARDOWN. Otherwise the driver must end immediately. The fake master delays its answer to
// SUBSCRIBE until Stop has been called.
func TestStopWithoutSubscription(t *testing.T) {
	for _, tt := range []struct {
		name  string
		id    string // framework ID from an earlier process
		drops int    // SUBSCRIBE calls that the master drops before it answers one
		dead  bool   // there is no master
		want  string // calls that reach the master
	}{
		{name: "subscribing", want: "SUBSCRIBE TEARDOWN"},
		{name: "existing framework, master fails over", id: "f1", drops: 1, want: "SUBSCRIBE SUBSCRIBE TEARDOWN"},
		{name: "no master", dead: true, want: ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			calls := make(chan string, 10)
			gotSubscribe, stopped := make(chan struct{}, 10), make(chan struct{})
			subscribes := 0
			master := testenv.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					return // the driver probes whether this is the leader
				}
				body, _ := io.ReadAll(r.Body)
				call := &wire.Call{}
				if err := codec.Protobuf.Unmarshal(body, call); err != nil {
					t.Error(err)
				}
				calls <- call.GetType().String()
				if call.GetType() != wire.Call_SUBSCRIBE {
					w.WriteHeader(http.StatusAccepted)
					return
				}
				gotSubscribe <- struct{}{}
				<-stopped
				subscribes++
				if subscribes <= tt.drops {
					panic(http.ErrAbortHandler) // drops the connection
				}
				w.Header().Set("Content-Type", codec.Protobuf.ContentType())
				event, err := codec.Protobuf.Marshal(&wire.Event{Type: wire.Event_SUBSCRIBED.Enum(), Subscribed: &wire.Event_Subscribed{
					FrameworkId: &v1.FrameworkID{Value: proto.String("f1")},
				}})
				if err != nil {
					t.Error(err)
				}
				_ = recordio.NewWriter(w).Write(event)
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}))
			defer master.Close()
			if tt.dead {
				master.Close()
			}
			var log bytes.Buffer
			framework := &v1.FrameworkInfo{Name: proto.String("stopped")}
			if tt.id != "" {
				framework.Id = &v1.FrameworkID{Value: &tt.id}
			}
			d := NewSchedulerDriver(SchedulerConfig{
				Master: master.Listener.Addr().String(), Framework: framework, Log: slog.New(slog.NewTextHandler(&log, nil)),
			}, noCallbacks{t: t})
			d.Start()
			if !tt.dead {
				<-gotSubscribe
			}
			d.Stop(false /* failover */)
			close(stopped)
			d.Join()
			close(calls)
			var got []string
			for c := range calls {
				got = append(got, c)
			}
			if strings.Join(got, " ") != tt.want {
				t.Errorf("the master got %q, want %q", got, tt.want)
			}
			// SchedulerDriver.tearDown logs this text when it gives up waiting for a subscription.
			if strings.Contains(log.String(), "TEARDOWN timed out") {
				t.Errorf("the driver waited for a master:\n%s", &log)
			}
		})
	}
}

// TestBackoff checks how MESOS_REGISTRATION_BACKOFF_FACTOR is parsed. It sets the first backoff.
func TestBackoff(t *testing.T) {
	for _, tt := range []struct {
		text  string
		first time.Duration
		ok    bool
	}{
		{"", 0, true}, // zero selects the client's default
		{"2secs", 2 * time.Second, true},
		{"5mins", 5 * time.Minute, true},
		{"0secs", 0, false},
		{"2", 0, false}, // no unit
	} {
		t.Setenv(backoffVariable, tt.text)
		first, err := backoffFromEnv()
		if first != tt.first || (err == nil) != tt.ok {
			t.Errorf("%q: got %v, %v; want %v, success %t", tt.text, first, err, tt.first, tt.ok)
		}
	}
}
