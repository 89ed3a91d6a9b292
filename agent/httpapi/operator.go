package httpapi

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/intake"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/mesosjson"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/internal/httpserve"
	"mezzo/internal/tenantfs/files"
)

const (
	// maxCallBytes is the size of the largest call accepted, in bytes.
	maxCallBytes = 1 << 20
	// maxCallElements limits the number of messages and strings in a call. maxCallBytes alone is not enough: 500,000
	// empty elements fit into 1 MiB, and take 50 times as much memory once decoded.
	maxCallElements = 20_000
)

// operator answers POST /api/v1, Mesos's operator API. It decodes and authorizes the call, and then
// dispatches it. A streaming (RecordIO) body can only be ATTACH_CONTAINER_INPUT, which attachInput
// decodes and authorizes itself.
func (s *Server) operator(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "Expecting 'POST', received '%s'", r.Method)
		return
	}
	if r.Header.Get("Content-Type") == "" {
		http.Error(w, "Expecting 'Content-Type' to be present", http.StatusBadRequest)
		return
	}
	if mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";"); strings.EqualFold(strings.TrimSpace(mediaType), recordioType) {
		s.containers.attachInput(w, r, s.accounts.memoryOf(r))
		return
	}
	if r.Header.Get(messageContentType) != "" {
		http.Error(w, "Expecting no '"+messageContentType+"' without "+recordioType, http.StatusUnsupportedMediaType)
		return
	}
	s.withCall(w, r, func(call *agent.Call) { s.operate(w, r, call) })
}

// withCall passes the call in the body of r to use, and charges it to the caller meanwhile. If there is no valid call, it writes the
// error response.
func (s *Server) withCall(w http.ResponseWriter, r *http.Request, use func(*agent.Call)) {
	in, ok := codec.ForContentType(r.Header.Get("Content-Type"))
	if !ok {
		http.Error(w, "Expecting 'Content-Type' of application/json or application/x-protobuf", http.StatusUnsupportedMediaType)
		return
	}
	body, err := s.intake.Read(http.MaxBytesReader(w, r.Body, maxCallBytes), s.accounts.memoryOf(r))
	if err == nil {
		defer body.Done() // a stream keeps its call
	}
	call, status, err := parseCall(body, err, in)
	if err != nil {
		http.Error(w, err.Error(), status)
		return
	}
	if err := body.Count(r.Body, call); err != nil {
		s.fail(w, r, err)
		return
	}
	body.Body = nil // free the raw body: the account is charged for only one copy of the call
	use(call)
}

// operate authorizes a call and answers it.
func (s *Server) operate(w http.ResponseWriter, r *http.Request, call *agent.Call) {
	if !s.authorizeCall(w, r, call) {
		return
	}
	if stream := s.containers.streamHandler(call); stream != nil {
		if err := stream(w, r); err != nil {
			s.fail(w, r, err)
		}
		return
	}
	out, ok := codec.Negotiate(r.Header.Get("Accept"))
	if !ok {
		http.Error(w, "Expecting 'Accept' to allow application/json or application/x-protobuf", http.StatusNotAcceptable)
		return
	}
	if err := s.answer(w, r, call, out); err != nil {
		s.fail(w, r, err)
	}
}

// parseCall decodes and checks a call, unless readErr is set. If it returns an error, status is the one to answer with.
func parseCall(body *intake.Call, readErr error, in codec.Codec) (call *agent.Call, status int, err error) {
	err = readErr
	if tooBig := (*http.MaxBytesError)(nil); errors.As(err, &tooBig) {
		return nil, http.StatusRequestEntityTooLarge, fmt.Errorf("call of more than %d bytes: %w", maxCallBytes, errs.Exhausted)
	}
	if errors.Is(err, errs.Exhausted) {
		return nil, http.StatusTooManyRequests, err
	}
	if err == nil {
		call, err = decodeCall(in, body.Body)
	}
	if err == nil {
		err = checkCall(call)
	}
	return call, http.StatusBadRequest, err
}

// decodeCall decodes a call, and checks the bounds of its fields.
//
// Errors: errs.Invalid.
func decodeCall(in codec.Codec, body []byte) (*agent.Call, error) {
	call, err := unmarshalCall(in, body)
	if err != nil {
		return call, err
	}
	return call, bounds.CheckFields(call)
}

// unmarshalCall decodes a call unless it has too many elements.
func unmarshalCall(in codec.Codec, body []byte) (*agent.Call, error) {
	call := &agent.Call{}
	if in == codec.JSON {
		return call, mesosjson.UnmarshalBounded(body, call, maxCallElements)
	}
	if codec.Elements(body, call, maxCallElements) > maxCallElements {
		return call, fmt.Errorf("a call to an agent: more than the %d messages and strings allowed in it: %w", maxCallElements, errs.Invalid)
	}
	return call, in.Unmarshal(body, call)
}

// callsWithPayload lists the call types that require a field of the same name. For example, READ_FILE requires read_file.
var callsWithPayload = []agent.Call_Type{
	agent.Call_GET_METRICS,
	agent.Call_SET_LOGGING_LEVEL,
	agent.Call_LIST_FILES,
	agent.Call_READ_FILE,
	agent.Call_LAUNCH_NESTED_CONTAINER_SESSION,
	agent.Call_ATTACH_CONTAINER_OUTPUT,
	agent.Call_LAUNCH_CONTAINER,
	agent.Call_WAIT_CONTAINER,
	agent.Call_KILL_CONTAINER,
	agent.Call_REMOVE_CONTAINER,
	agent.Call_LAUNCH_NESTED_CONTAINER,
	agent.Call_WAIT_NESTED_CONTAINER,
	agent.Call_KILL_NESTED_CONTAINER,
	agent.Call_REMOVE_NESTED_CONTAINER,
	agent.Call_REMOVE_VOLUME,
	agent.Call_SIGNAL_TASK,
}

// checkCall refuses a call that lacks its type or the field that its type needs. It also refuses
// ATTACH_CONTAINER_INPUT, which is valid only in a RecordIO body.
func checkCall(c *agent.Call) error {
	missing := ""
	switch {
	case c.GetType() == agent.Call_UNKNOWN && c.Type == nil:
		missing = "type"
	case c.GetType() == agent.Call_ATTACH_CONTAINER_INPUT:
		return fmt.Errorf("ATTACH_CONTAINER_INPUT is a streaming request, of type %s: %w", recordioType, errs.Invalid)
	case slices.Contains(callsWithPayload, c.GetType()):
		name := strings.ToLower(c.GetType().String())
		if m := c.ProtoReflect(); !m.Has(m.Descriptor().Fields().ByName(protoreflect.Name(name))) {
			missing = name
		}
	}
	if missing != "" {
		return fmt.Errorf("expecting '%s' to be present: %w", missing, errs.Invalid)
	}
	return nil
}

// answer handles a call that has a single, non-streaming response. It first tries the calls that
// launch, wait for, kill or remove a container, then the other calls that change state, whose
// response is an empty 200, and finally the read-only calls.
func (s *Server) answer(w http.ResponseWriter, r *http.Request, call *agent.Call, out codec.Codec) error {
	if handled, err := s.containers.answer(w, r, call, out); handled {
		return err
	}
	if c := call.GetSetLoggingLevel(); call.GetType() == agent.Call_SET_LOGGING_LEVEL {
		return s.LogLevel.SetFor(c.GetLevel(), time.Duration(c.GetDuration().GetNanoseconds()))
	}
	if call.GetType() == agent.Call_REMOVE_VOLUME {
		return s.removeVolume(r.Context(), call.GetRemoveVolume())
	}
	if call.GetType() == agent.Call_PRUNE_IMAGES {
		return s.pruneImages(r.Context(), call.GetPruneImages())
	}
	handler, ok := readHandlers[call.GetType()]
	if !ok {
		return fmt.Errorf("call %s: %w", call.GetType(), errs.Unsupported)
	}
	if call.GetType() == agent.Call_GET_VOLUMES {
		leave, err := s.measuring.Enter(r.Context(), accountIn(r.Context()))
		if err != nil {
			return err
		}
		defer leave()
	}
	return s.accounts.inTurn(w, r, func() error {
		snap, err := s.visible(r.Context())
		if err != nil {
			return err
		}
		response, err := handler(s, snap, call)
		if err != nil {
			return err
		}
		return writeResponse(w, out, response)
	})
}

// readHandler answers a read-only call from a snapshot that is already filtered for the caller.
type readHandler func(*Server, *Snapshot, *agent.Call) (*agent.Response, error)

// readHandlers maps each read-only call to its handler.
var readHandlers = map[agent.Call_Type]readHandler{
	agent.Call_GET_HEALTH: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_HEALTH.Enum(),
			GetHealth: &agent.Response_GetHealth{Healthy: proto.Bool(len(snap.Conditions) == 0)}}, nil
	},
	agent.Call_GET_FLAGS: func(s *Server, _ *Snapshot, _ *agent.Call) (*agent.Response, error) {
		g := &agent.Response_GetFlags{}
		for _, name := range slices.Sorted(maps.Keys(s.Flags)) {
			g.Flags = append(g.Flags, &v1.Flag{Name: proto.String(name), Value: proto.String(s.Flags[name])})
		}
		return &agent.Response{Type: agent.Response_GET_FLAGS.Enum(), GetFlags: g}, nil
	},
	agent.Call_GET_VERSION: func(s *Server, _ *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_VERSION.Enum(),
			GetVersion: &agent.Response_GetVersion{VersionInfo: s.Version}}, nil
	},
	agent.Call_GET_LOGGING_LEVEL: func(s *Server, _ *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_LOGGING_LEVEL.Enum(),
			GetLoggingLevel: &agent.Response_GetLoggingLevel{Level: proto.Uint32(s.LogLevel.Get())}}, nil
	},
	agent.Call_GET_METRICS: func(s *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		g := &agent.Response_GetMetrics{}
		values := s.metricValues(snap)
		for _, name := range slices.Sorted(maps.Keys(values)) {
			g.Metrics = append(g.Metrics, &v1.Metric{Name: proto.String(name), Value: proto.Float64(values[name])})
		}
		return &agent.Response{Type: agent.Response_GET_METRICS.Enum(), GetMetrics: g}, nil
	},
	agent.Call_LIST_FILES: func(s *Server, snap *Snapshot, c *agent.Call) (*agent.Response, error) {
		p, err := s.resolvePath(snap, c.GetListFiles().GetPath())
		if err != nil {
			return nil, err
		}
		list := &agent.Response_ListFiles{}
		infos, err := files.List(p)
		for _, i := range infos {
			list.FileInfos = append(list.FileInfos, fileInfo(i))
		}
		return &agent.Response{Type: agent.Response_LIST_FILES.Enum(), ListFiles: list}, err
	},
	agent.Call_READ_FILE: func(s *Server, snap *Snapshot, c *agent.Call) (*agent.Response, error) {
		p, err := s.resolvePath(snap, c.GetReadFile().GetPath())
		if err != nil {
			return nil, err
		}
		data, size, err := files.ReadCall(p, c.GetReadFile().GetOffset(), c.GetReadFile().Length)
		return &agent.Response{Type: agent.Response_READ_FILE.Enum(),
			ReadFile: &agent.Response_ReadFile{Size: proto.Uint64(uint64(size)), Data: data}}, err
	},
	agent.Call_GET_STATE: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_STATE.Enum(), GetState: &agent.Response_GetState{
			GetTasks: snap.getTasks(), GetExecutors: snap.getExecutors(), GetFrameworks: snap.getFrameworks(),
		}}, nil
	},
	agent.Call_GET_CONTAINERS: func(_ *Server, snap *Snapshot, c *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_CONTAINERS.Enum(), GetContainers: snap.getContainers(c.GetGetContainers())}, nil
	},
	agent.Call_GET_FRAMEWORKS: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_FRAMEWORKS.Enum(), GetFrameworks: snap.getFrameworks()}, nil
	},
	agent.Call_GET_EXECUTORS: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_EXECUTORS.Enum(), GetExecutors: snap.getExecutors()}, nil
	},
	agent.Call_GET_TASKS: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_TASKS.Enum(), GetTasks: snap.getTasks()}, nil
	},
	agent.Call_GET_AGENT: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_AGENT.Enum(),
			GetAgent: &agent.Response_GetAgent{AgentInfo: snap.Agent}}, nil
	},
	agent.Call_GET_OPERATIONS: func(_ *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		return &agent.Response{
			Type: agent.Response_GET_OPERATIONS.Enum(), GetOperations: &agent.Response_GetOperations{Operations: snap.Operations},
		}, nil
	},
	agent.Call_GET_VOLUMES: func(s *Server, snap *Snapshot, _ *agent.Call) (*agent.Response, error) {
		g, err := s.getVolumes(snap)
		return &agent.Response{Type: agent.Response_GET_VOLUMES.Enum(), GetVolumes: g}, err
	},
	agent.Call_GET_RESOURCE_PROVIDERS: func(*Server, *Snapshot, *agent.Call) (*agent.Response, error) {
		return &agent.Response{Type: agent.Response_GET_RESOURCE_PROVIDERS.Enum(),
			GetResourceProviders: &agent.Response_GetResourceProviders{}}, nil
	},
}

// getTasks answers GET_TASKS. A task that has ended is "terminated" until its updates are
// acknowledged and its container is removed, and "completed" after that.
func (s *Snapshot) getTasks() *agent.Response_GetTasks {
	g := &agent.Response_GetTasks{}
	for _, f := range s.allFrameworks() {
		for _, t := range f.Tasks {
			if t.State == task.Done {
				g.TerminatedTasks = append(g.TerminatedTasks, t.Task)
			} else {
				g.LaunchedTasks = append(g.LaunchedTasks, t.Task)
			}
		}
		for _, t := range f.Completed {
			g.CompletedTasks = append(g.CompletedTasks, t.Task)
		}
	}
	return g
}

// executorInfo makes up an ExecutorInfo for a command task. Such a task has no executor in mezzo,
// but it has one in Mesos, so the API must show one.
func executorInfo(f core.Framework, t core.Task) *v1.ExecutorInfo {
	return &v1.ExecutorInfo{
		ExecutorId:  t.Executor.Proto(),
		FrameworkId: f.Info.GetId(),
		Name:        proto.String(t.Info.GetName()),
		Source:      proto.String(string(t.Executor)),
		Command:     t.Info.GetCommand(),
		Container:   t.Info.GetContainer(),
		Labels:      t.Info.GetLabels(),
	}
}

func (s *Snapshot) getExecutors() *agent.Response_GetExecutors {
	g := &agent.Response_GetExecutors{}
	for _, f := range s.allFrameworks() {
		for _, x := range f.Executors {
			g.Executors = append(g.Executors, &agent.Response_GetExecutors_Executor{ExecutorInfo: x.Info})
		}
		for _, t := range f.Tasks {
			if t.Parent == "" { // no executor container: a command task, which has no entry in f.Executors
				g.Executors = append(g.Executors, &agent.Response_GetExecutors_Executor{ExecutorInfo: executorInfo(f, t)})
			}
		}
		for _, t := range f.Completed {
			if t.Parent != "" {
				continue // not a command task, and the agent keeps no ExecutorInfo of completed executors
			}
			g.CompletedExecutors = append(g.CompletedExecutors, &agent.Response_GetExecutors_Executor{ExecutorInfo: executorInfo(f, t)})
		}
	}
	return g
}

func (s *Snapshot) getFrameworks() *agent.Response_GetFrameworks {
	show := func(list []core.Framework) (out []*agent.Response_GetFrameworks_Framework) {
		for _, f := range list {
			out = append(out, &agent.Response_GetFrameworks_Framework{FrameworkInfo: f.Info})
		}
		return out
	}
	return &agent.Response_GetFrameworks{Frameworks: show(s.Frameworks), CompletedFrameworks: show(s.Completed)}
}

func (s *Snapshot) getContainers(call *agent.Call_GetContainers) *agent.Response_GetContainers {
	g := &agent.Response_GetContainers{}
	for c := range s.list() {
		if !c.shown(call.GetShowNested(), call.GetShowStandalone()) {
			continue
		}
		entry := &agent.Response_GetContainers_Container{
			ContainerId: c.proto(), ContainerStatus: c.status, ResourceStatistics: s.statistics(c.id, c.limits),
		}
		if c.framework != "" { // standalone containers have no framework
			entry.FrameworkId = c.framework.Proto()
			entry.ExecutorId = c.executor.Proto()
			entry.ExecutorName = proto.String(c.name)
		}
		g.Containers = append(g.Containers, entry)
	}
	return g
}

// statusOfContainer returns the container status in the newest status that has one.
func statusOfContainer(t core.Task) *v1.ContainerStatus {
	for _, s := range slices.Backward(t.Task.GetStatuses()) {
		if s.ContainerStatus != nil {
			return s.ContainerStatus
		}
	}
	return &v1.ContainerStatus{ContainerId: t.Container.Proto()}
}
