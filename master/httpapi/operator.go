package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/intake"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/legacy"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/wire/usage"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/master/core"
	"mezzo/master/loop"
	"mezzo/master/outbox"
	"mezzo/master/roster"
	"mezzo/master/workload"
)

// operatorAPI serves the v1 API for operators.
type operatorAPI struct {
	meters     *meters                           // the metrics
	cfg        *Config                           // the settings
	deps       *Deps                             // the parts that the master provides
	loop       func() Loop                       // returns the current loop
	guard      *guard.Guard                      // decides who may do what
	log        *slog.Logger                      // gets diagnostics
	reader     *stateReader                      // reads what a caller may see
	calls      *callReader                       // decodes calls, within the limits of their principals
	secrets    *secretStore                      // the secrets of tasks
	files      *logFiles                         // the files API
	gateway    Gateway                           // answers GET_HISTORY; may be nil
	toWatchers *outbox.Group[*loop.WatcherEvent] // bounds the queues to all watchers together
}

// serve serves POST /api/v1, the operator API. It decodes and authorizes the call, and dispatches
// it by type. If a helper that takes w fails, it has already written the error response.
func (h *operatorAPI) serve(w http.ResponseWriter, r *http.Request) {
	call := &master.Call{}
	inFlight := h.calls.decode(w, r, call, nil /* throttle */) // accounts for the call's memory until Done
	if inFlight == nil {
		return
	}
	defer inFlight.Done()
	if call.Type == nil {
		httpserve.Refuse(w, http.StatusBadRequest, "call has no type")
		return
	}
	responseCodec, ok := negotiate(w, r)
	if !ok {
		return
	}
	if _, ok := stateChanges[call.GetType()]; ok {
		h.change(w, r, call, nil /* parseErr */) // does its own authorization, because the legacy endpoints use it too
		return
	}
	if err := bounds.CheckFields(call); err != nil {
		Fail(w, err)
		return
	}
	if !h.secrets.setDefaultOwner(w, r, call) {
		return
	}
	actions := h.intend(r, call)
	if !h.mayCall(w, r, call) {
		return
	}
	if change, ok := authorityChanges[call.GetType()]; ok {
		h.changeAuthority(w, r, call, responseCodec, change, actions)
		return
	}
	if isSecretChange(call) {
		h.secrets.changeSecret(w, r, call, actions)
		return
	}
	if call.GetType() == master.Call_SET_LOGGING_LEVEL {
		if err := h.setLoggingLevel(call.GetSetLoggingLevel()); err != nil {
			Fail(w, err)
			return
		}
		h.guard.Audit(r, actions...)
		return
	}
	if call.GetType() == master.Call_SUBSCRIBE {
		inFlight.Done() // a stream drops its call; a read keeps its call while it waits for its turn
		h.watch(w, r, responseCodec)
		return
	}
	if err := intake.TakeTurn(r.Context()); err != nil {
		Fail(w, err)
		return
	}
	h.read(w, r, call, responseCodec)
}

// read answers a call that only reads.
func (h *operatorAPI) read(w http.ResponseWriter, r *http.Request, call *master.Call, responseCodec codec.Codec) {
	if sharedAnswers[call.GetType()] != nil { // a large response, which is encoded once for many callers
		h.reader.respondShared(w, r, call.GetType(), responseCodec)
		return
	}
	response, err := h.answer(r.Context(), call)
	if err != nil {
		Fail(w, err)
		return
	}
	body, err := responseCodec.Marshal(response)
	if err != nil {
		Fail(w, err)
		return
	}
	httpserve.Respond(w, r, responseCodec.ContentType(), body)
}

// setLoggingLevel carries out the SET_LOGGING_LEVEL call.
func (h *operatorAPI) setLoggingLevel(c *master.Call_SetLoggingLevel) error {
	if c == nil {
		return fmt.Errorf("set_logging_level is missing: %w", errs.Invalid)
	}
	return h.deps.LogLevel.SetFor(c.GetLevel(), time.Duration(c.GetDuration().GetNanoseconds()))
}

// answer returns the response to a call that only reads.
func (h *operatorAPI) answer(ctx context.Context, call *master.Call) (*master.Response, error) {
	switch call.GetType() {
	case master.Call_GET_HEALTH:
		return &master.Response{
			Type:      master.Response_GET_HEALTH.Enum(),
			GetHealth: &master.Response_GetHealth{Healthy: proto.Bool(h.loop().CheckPulse(liveness.StuckAfter) == nil)},
		}, nil
	case master.Call_GET_FLAGS:
		return &master.Response{Type: master.Response_GET_FLAGS.Enum(), GetFlags: &master.Response_GetFlags{Flags: h.flagList()}}, nil
	case master.Call_GET_VERSION:
		return &master.Response{
			Type:       master.Response_GET_VERSION.Enum(),
			GetVersion: &master.Response_GetVersion{VersionInfo: h.deps.Version},
		}, nil
	case master.Call_GET_MASTER:
		started, elected := core.Seconds(h.cfg.Started), core.Seconds(h.loop().Status().Elected)
		answer := &master.Response_GetMaster{MasterInfo: h.loop().Status().Info, StartTime: &started, ElectedTime: &elected}
		if h.deps.Election != nil {
			answer.Masters = h.deps.Election.Masters()
		}
		return &master.Response{Type: master.Response_GET_MASTER.Enum(), GetMaster: answer}, nil
	case master.Call_GET_LOGGING_LEVEL:
		return &master.Response{
			Type:            master.Response_GET_LOGGING_LEVEL.Enum(),
			GetLoggingLevel: &master.Response_GetLoggingLevel{Level: proto.Uint32(h.deps.LogLevel.Get())},
		}, nil
	case master.Call_LIST_FILES:
		return h.files.listFiles(call.GetListFiles())
	case master.Call_READ_FILE:
		return h.files.readFile(call.GetReadFile())
	case master.Call_GET_AUTHORITY:
		return h.getAuthority(ctx)
	case master.Call_GET_METRICS:
		s, err := readAll(ctx, h.loop()) // the totals cover the whole cluster
		if err != nil {
			return nil, err
		}
		answer := &master.Response_GetMetrics{Metrics: h.meters.metricList(ctx, s)}
		return &master.Response{Type: master.Response_GET_METRICS.Enum(), GetMetrics: answer}, nil
	case master.Call_EXPLAIN:
		return h.explain(ctx, call.GetExplain())
	case master.Call_GET_SECRETS:
		return h.secrets.listSecrets(guard.Account(ctx), guard.Caller(ctx))
	case master.Call_GET_HISTORY:
		return h.askAgents(ctx, call.GetGetHistory())
	default:
		return h.show(ctx, call.GetType())
	}
}

// askAgents answers GET_HISTORY. It waits for the agents without a turn, so that a silent one delays no other read.
func (h *operatorAPI) askAgents(ctx context.Context, call *master.Call_GetHistory) (*master.Response, error) {
	if h.gateway == nil {
		return nil, fmt.Errorf("this master has no gateway, which collects the history: %w", errs.Unsupported)
	}
	intake.EndTurn(ctx)
	leave, err := h.calls.limiter.enter(ctx, h.calls.limiter.historyCalls)
	if err != nil {
		return nil, err
	}
	defer leave()
	response, err := h.gateway.History(ctx, call)
	if err != nil {
		return nil, err
	}
	return response, intake.TakeTurn(ctx)
}

// show builds the response to a call from a snapshot of the core, omitting what the caller may not
// see. It returns errs.Unsupported for a call that is not in snapshotAnswers.
func (h *operatorAPI) show(ctx context.Context, call master.Call_Type) (*master.Response, error) {
	show, ok := snapshotAnswers[call]
	if !ok {
		return nil, fmt.Errorf("call %v is not supported: %w", call, errs.Unsupported)
	}
	s, err := h.reader.read(ctx)
	if err != nil {
		return nil, err
	}
	response, hidden := show(h, s), h.reader.hiddenRoleFunc(ctx)
	if r := response.GetGetRoles(); r != nil {
		r.Roles = slices.DeleteFunc(r.Roles, func(role *v1.Role) bool { return hidden(role.GetName()) })
	}
	if r := response.GetGetWeights(); r != nil {
		r.WeightInfos = slices.DeleteFunc(r.WeightInfos, func(w *v1.WeightInfo) bool { return hidden(w.GetRole()) })
	}
	return response, nil
}

// snapshotAnswers maps operator calls to functions that build the response from a snapshot. Unlike
// those of sharedAnswers, these responses are small and are not cached.
var snapshotAnswers = map[master.Call_Type]func(*operatorAPI, *core.Snapshot) *master.Response{
	master.Call_GET_OPERATIONS: func(_ *operatorAPI, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_OPERATIONS.Enum(), GetOperations: showOperations(s)}
	},
	master.Call_GET_ROLES: func(h *operatorAPI, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_ROLES.Enum(), GetRoles: &master.Response_GetRoles{Roles: showRoles(s, h.cfg.Roles)}}
	},
	master.Call_GET_WEIGHTS: func(_ *operatorAPI, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_WEIGHTS.Enum(), GetWeights: &master.Response_GetWeights{WeightInfos: showWeights(s)}}
	},
	master.Call_GET_QUOTA: func(_ *operatorAPI, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_QUOTA.Enum(), GetQuota: &master.Response_GetQuota{Status: showQuota(s)}}
	},
	master.Call_GET_MAINTENANCE_SCHEDULE: func(_ *operatorAPI, s *core.Snapshot) *master.Response {
		return &master.Response{
			Type:                   master.Response_GET_MAINTENANCE_SCHEDULE.Enum(),
			GetMaintenanceSchedule: &master.Response_GetMaintenanceSchedule{Schedule: s.Schedule},
		}
	},
	master.Call_GET_MAINTENANCE_STATUS: func(_ *operatorAPI, s *core.Snapshot) *master.Response {
		return &master.Response{
			Type:                 master.Response_GET_MAINTENANCE_STATUS.Enum(),
			GetMaintenanceStatus: &master.Response_GetMaintenanceStatus{Status: showMaintenance(s)},
		}
	},
}

func (h *operatorAPI) flagList() []*v1.Flag {
	var flags []*v1.Flag
	for name, value := range h.deps.Flags {
		flags = append(flags, &v1.Flag{Name: &name, Value: &value})
	}
	slices.SortFunc(flags, func(a, b *v1.Flag) int { return strings.Compare(a.GetName(), b.GetName()) })
	return flags
}

func showAgent(a *core.Agent) *master.Response_GetAgents_Agent {
	shown := &master.Response_GetAgents_Agent{
		AgentInfo:          a.Info,
		Active:             proto.Bool(a.Active()),
		Version:            &a.Version,
		Pid:                proto.String(agentPID(a.Address)),
		RegisteredTime:     core.TimeInfo(a.Registered),
		ReregisteredTime:   core.TimeInfo(a.Reregistered),
		TotalResources:     legacy.ResourceProtos(a.Total),
		AllocatedResources: legacy.ResourceProtos(a.Used),
		OfferedResources:   legacy.ResourceProtos(a.Offered),
		Capabilities:       a.Capabilities,
		Deactivated:        &a.Deactivated,
		DrainInfo:          a.Drain,

		EstimatedDrainStartTime: core.TimeInfo(a.DrainStarted),
		Unavailability:          a.Unavailability,
		Conditions:              a.Conditions,
		Platform:                &a.Platform,
	}
	if a.Machine != "" {
		shown.MachineId = &a.Machine
	}
	if a.Disk != nil {
		shown.DiskId, shown.VolumesRevision = &a.Disk.Id, &a.Disk.VolumesRevision
		shown.DiskReverted = core.TimeInfo(a.DiskReverted())
	}
	return shown
}

func showUnreachable(a *roster.Agent) *master.Response_GetAgents_UnreachableAgent {
	return &master.Response_GetAgents_UnreachableAgent{
		AgentId: a.Info.Id, Hostname: a.Info.Hostname, Port: a.Info.Port, UnreachableTime: core.TimeInfo(a.Since),
		Deactivated: &a.Deactivated, DrainInfo: a.Drain, SilentSince: core.TimeInfo(a.SilentSince), ShutDown: trueOrNil(a.ShutDown),
	}
}

// trueOrNil returns the value of an optional field that is left out if it is false.
func trueOrNil(b bool) *bool {
	if !b {
		return nil
	}
	return &b
}

func showFrameworks(s *core.Snapshot) *master.Response_GetFrameworks {
	out := &master.Response_GetFrameworks{}
	for i := range s.Frameworks {
		out.Frameworks = append(out.Frameworks, showFramework(&s.Frameworks[i]))
	}
	for i := range s.Completed {
		out.CompletedFrameworks = append(out.CompletedFrameworks, showFramework(&s.Completed[i]))
	}
	return out
}

func showFramework(f *core.FrameworkView) *master.Response_GetFrameworks_Framework {
	out := &master.Response_GetFrameworks_Framework{
		FrameworkInfo:      f.Info,
		Active:             &f.Connected,
		Connected:          &f.Connected,
		Recovered:          &f.Recovered,
		RegisteredTime:     core.TimeInfo(f.Registered),
		ReregisteredTime:   core.TimeInfo(f.Reregistered),
		UnregisteredTime:   core.TimeInfo(f.Unregistered),
		AllocatedResources: legacy.ResourceProtos(f.Used()),
		OfferedResources:   legacy.ResourceProtos(f.Offered()),
		OfferConstraints:   f.Constraints,
		Requests:           showRequests(f.Requests),
		OldestOfferTime:    core.TimeInfo(f.OldestOffer()),
	}
	for _, o := range f.Offers {
		out.Offers = append(out.Offers, o.Proto())
	}
	for _, o := range f.Inverse {
		out.InverseOffers = append(out.InverseOffers, o.Proto())
	}
	return out
}

// Usage returns, for each agent, task and executor, what it was allocated and what it uses.
func Usage(s *core.Snapshot) *usage.Cluster {
	out, used := &usage.Cluster{}, s.Usages()
	for i := range s.Agents {
		a := &s.Agents[i]
		out.Agents = append(out.Agents, &usage.AgentUsage{
			AgentId:   a.Info.Id,
			Hostname:  a.Info.Hostname,
			Total:     legacy.ResourceProtos(a.Total),
			Allocated: legacy.ResourceProtos(a.Used),
			Offered:   legacy.ResourceProtos(a.Offered),
			Used:      a.Usage,
		})
	}
	for _, t := range selectTasks(s, "", "") { // all tasks of all frameworks
		out.Tasks = append(out.Tasks, &usage.TaskUsage{
			FrameworkId: t.Info.FrameworkId,
			TaskId:      t.Info.TaskId,
			AgentId:     t.Info.AgentId,
			Name:        t.Info.Name,
			State:       t.State.Enum(),
			Allocated:   t.Info.Resources,
			Used:        used.OfTask(t),
		})
	}
	for i := range s.Frameworks {
		f := &s.Frameworks[i]
		var allocated map[*workload.Executor]resources.Resources // computed on first use
		for _, x := range f.Executors {
			sample := used.OfExecutor(x)
			if sample == nil {
				continue // it has not started, or is a task group's executor, which has no process
			}
			if allocated == nil {
				allocated = f.UsedByExecutors()
			}
			out.Executors = append(out.Executors, &usage.ExecutorUsage{
				FrameworkId: x.Framework.Proto(), ExecutorId: x.ID.Proto(), AgentId: x.Agent.Proto(), Name: x.Info.Name,
				Allocated: legacy.ResourceProtos(allocated[x]), Used: sample,
			})
		}
	}
	slices.SortStableFunc(out.Tasks, func(a, b *usage.TaskUsage) int {
		if c := strings.Compare(a.GetFrameworkId().GetValue(), b.GetFrameworkId().GetValue()); c != 0 {
			return c
		}
		return strings.Compare(a.GetTaskId().GetValue(), b.GetTaskId().GetValue())
	})
	return out
}
