package core

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// verb performs a line of a script. It gets the words after the first; see split.
type verb func(w *world, args []string)

// A file adds its verbs, and its keys for parseService, in its init function.
var (
	verbs       = map[string]verb{}
	serviceKeys = map[string]func(s *spec.Service, value string){}
)

func addVerbs(more map[string]verb) {
	for name := range more {
		if verbs[name] != nil {
			panic("two verbs have the name " + name)
		}
	}
	maps.Copy(verbs, more)
}

// These verbs serve all subjects. A TASK is SERVICE[.SLOT][@HOST] or the ID of a one-off job, and means the newest such task that
// has not ended. A FIELD has its name in Go, such as Size.MemMB.
//
//	send TASK STATE [reason=R] [healthy=BOOL] [from=master] [ip=A] [mezzo.LABEL=V] [MESSAGE…]   as in "send web gone reason=agent_removed"
//	refuse TASK REASON…          its launch has not reached an agent
//	hang TASK                    it never gets further with its start, unless the story sends that
//	trace [events] [calls] [saves] [failures]   from now on, the log has all events, the calls to the master, the keys of saved
//	                             records, or the failures that are stored with their output
//	launched TASK FIELD…         of its effect.Launch
//	service SERVICE FIELD…       of its api.Service
//	tasks SERVICE FIELD…         of each of its api.Tasks
//	waiting FIELD… | silent FIELD…   of each api.WaitingTask of Core.Waiting or Core.SilentTasks
//	vacancies                    shows the vacancies in the last REQUEST
//	kept-ports                   shows the kept ports in the last REQUEST
//	wake                         shows when the core wants its next Flush
func init() {
	addVerbs(map[string]verb{
		"send": (*world).send,
		"refuse": func(w *world, args []string) {
			p := w.task(args[0])
			w.dropTask(p)
			w.handle(event.Refused{Task: p.Task, Reason: strings.Join(args[1:], " ")})
		},
		"vacancies":  func(w *world, _ []string) { w.print("vacancies: %v", w.vacancies) },
		"kept-ports": func(w *world, _ []string) { w.print("kept ports: %v", w.keptPorts) },
		"hang":       func(w *world, args []string) { w.task(args[0]).hangs = true },
		"trace":      func(w *world, args []string) { w.traced = args },
		"launched": func(w *world, args []string) {
			p := w.task(args[0])
			w.print("launched %s: %s", p.name(), w.fields(p.Launch, args[1:]))
		},
		"service": func(w *world, args []string) {
			printEach(w, args[0], w.core.Projects(w.now, "", args[0])[0].Services, args[1:])
		},
		"tasks": func(w *world, args []string) {
			printEach(w, "task", w.core.Projects(w.now, "", args[0])[0].Services[0].Tasks, args[1:])
		},
		"waiting": func(w *world, args []string) { printEach(w, "waiting", w.core.Waiting(w.now), args) },
		"silent":  func(w *world, args []string) { printEach(w, "silent", w.core.SilentTasks(), args) },
		"wake": func(w *world, _ []string) {
			if w.wake.IsZero() {
				w.print("wakes: never")
			} else {
				w.print("wakes: in %s", w.wake.Sub(w.now).Truncate(time.Second))
			}
		},
	})
}

// handle passes an event to the core, which then gets a Flush.
func (w *world) handle(ev event.Event) {
	w.core.Handle(w.now, ev)
	w.wake = w.now
}

// task finds a TASK.
func (w *world) task(name string) *process {
	name, host, _ := strings.Cut(name, "@")
	for _, p := range slices.Backward(w.tasks) {
		names := []string{p.Task, p.Spec.Name, fmt.Sprint(p.Spec.Name, ".", p.Slot)}
		if slices.Contains(names, name) && (host == "" || host == p.agent.host) {
			return p
		}
	}
	w.fatalf("there is no task %s", name)
	return nil
}

func (w *world) dropTask(p *process) {
	w.tasks = slices.DeleteFunc(w.tasks, func(other *process) bool { return other == p })
}

// send sends any status. One that ends the task also removes it from its agent.
func (w *world) send(args []string) {
	words, options := split(args)
	number := func(values map[string]int32, name string) int32 {
		n, ok := values[strings.ToUpper(name)]
		if !ok {
			w.fatalf("%s is unknown", name)
		}
		return n
	}
	p := w.task(words[0])
	s := statusOf(p.Task, p.agent.id, v1.TaskState(number(v1.TaskState_value, "task_"+words[1])))
	s.Source, s.Uuid, s.Message = v1.TaskStatus_SOURCE_EXECUTOR.Enum(), []byte("uuid"), new(strings.Join(words[2:], " "))
	from := p.agent
	for _, key := range sorted.Keys(options) {
		switch value := options[key]; key {
		case "reason":
			s.Reason = v1.TaskStatus_Reason(number(v1.TaskStatus_Reason_value, "reason_"+value)).Enum()
		case "healthy":
			s.Healthy = new(value == "true")
		case "from":
			from, s.Source, s.Uuid = nil, v1.TaskStatus_SOURCE_MASTER.Enum(), nil
		case "ip":
			s.ContainerStatus = &v1.ContainerStatus{NetworkInfos: []*v1.NetworkInfo{{IpAddresses: []*v1.NetworkInfo_IPAddress{{IpAddress: &value}}}}}
		default:
			s.Labels = &v1.Labels{Labels: append(s.GetLabels().GetLabels(), &v1.Label{Key: &key, Value: &value})}
		}
	}
	switch sent := s.GetState(); {
	case sent == v1.TaskState_TASK_UNREACHABLE, sent == v1.TaskState_TASK_UNKNOWN:
	case !state.IsLive(sent):
		w.dropTask(p)
	case from != nil:
		p.state, p.healthy = sent, options["healthy"] != "false"
	}
	w.updates = append(w.updates, update{from, s})
}

// printEach prints some fields of each item, or "none".
func printEach[T any](w *world, title string, items []T, names []string) {
	if len(items) == 0 {
		w.print("%s: none", title)
	}
	for _, item := range items {
		w.print("%s: %s", title, w.fields(item, names))
	}
}

// fields formats some fields of a struct. Times count from the start of the story.
func (w *world) fields(of any, names []string) string {
	var all []string
	for _, name := range names {
		v := reflect.Indirect(reflect.ValueOf(of))
		for part := range strings.SplitSeq(name, ".") {
			if !v.IsValid() {
				break
			}
			if v = v.FieldByName(part); !v.IsValid() {
				w.fatalf("%T has no field %s", of, name)
			}
			v = reflect.Indirect(v)
		}
		all = append(all, name+"="+w.formatField(v))
	}
	return strings.Join(all, " ")
}

func (w *world) formatField(v reflect.Value) string {
	if !v.IsValid() {
		return "none"
	}
	if at, ok := v.Interface().(time.Time); ok {
		if at.IsZero() {
			return "never"
		}
		return at.Sub(w.began).Truncate(time.Second).String()
	}
	if v.Kind() == reflect.String && (v.Len() == 0 || strings.Contains(v.String(), " ")) {
		return fmt.Sprintf("%q", v)
	}
	return fmt.Sprintf("%+v", v)
}

// trace logs what the verb "trace" has asked for.
func (w *world) trace(fx *effect.Effects) {
	if slices.Contains(w.traced, "saves") {
		for _, r := range fx.Save {
			if r.Value == nil {
				w.logf("delete %s", r.Key)
			} else {
				w.logf("save   %s", r.Key)
			}
		}
	}
	if slices.Contains(w.traced, "events") {
		for _, ev := range fx.Events {
			w.logf("event  %s, %s: %s: %s", ev.Kind, ev.Severity, cmp.Or(ev.Service, "tenant"), ev.Message)
		}
	}
	if slices.Contains(w.traced, "failures") {
		for _, f := range fx.Failures {
			w.logf("stored %s: %s; output from %q", fx.Events[f.Event].Service, fx.Events[f.Event].Message, f.Agent)
		}
	}
	if slices.Contains(w.traced, "calls") {
		w.traceCalls(fx)
	}
}

// traceCalls logs the calls to the master, except for the answers to offers.
func (w *world) traceCalls(fx *effect.Effects) {
	about := func(call string, refs []effect.TaskRef) {
		for _, ref := range refs {
			name := "an ended task on " + strings.TrimPrefix(ref.Agent, "id-")
			if i := slices.IndexFunc(w.tasks, func(p *process) bool { return p.Task == ref.Task }); i >= 0 {
				name = w.tasks[i].name()
			}
			if call == "KILL" && w.core.SkipsDrain(ref.Task) {
				name += ", without a drain"
			}
			w.logf("call   %s %s", call, name)
		}
	}
	about("KILL", fx.Kill)
	about("RECONCILE", fx.Reconcile)
	made := map[string]bool{"RECONCILE all": fx.ReconcileAll, "REQUEST": fx.RequestGangs, "REVIVE": fx.Revive, "SUPPRESS": fx.Suppress}
	for _, call := range sorted.Keys(made) {
		if made[call] {
			w.logf("call   %s", call)
		}
	}
}
