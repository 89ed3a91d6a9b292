package master

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access/guard"
	"mezzo/api/legacy"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/usage"
	"mezzo/internal/errs"
	"mezzo/internal/httpserve"
	"mezzo/master/core"
	"mezzo/master/roster"
	"mezzo/master/workload"
	"mezzo/resources"
)

// operator serves POST /api/v1, the operator API. It decodes and authorizes the call, and dispatches
// it by type. If a helper that takes w fails, it has already written the error response.
func (m *Master) operator(w http.ResponseWriter, r *http.Request) {
	call := &master.Call{}
	inFlight := m.decode(w, r, call, nil /* throttle */) // accounts for the call's memory until Done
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
		m.change(w, r, call, nil /* parseErr */) // does its own authorization, because the legacy endpoints use it too
		return
	}
	setDefaultSecretOwner(call, guard.Caller(r.Context()).Principal)
	if !m.mayCall(w, r, call) {
		return
	}
	if change, ok := authorityChanges[call.GetType()]; ok {
		m.changeAuthority(w, r, call, responseCodec, change)
		return
	}
	if isSecretChange(call) {
		m.changeSecret(w, r, call)
		return
	}
	if call.GetType() == master.Call_SET_LOGGING_LEVEL {
		if err := m.setLoggingLevel(call.GetSetLoggingLevel()); err != nil {
			fail(w, err)
			return
		}
		m.guard.AuditChange(r, call.GetType().String())
		return
	}
	inFlight.Done() // release early: only reads remain, and the client may consume the response slowly
	if call.GetType() == master.Call_SUBSCRIBE {
		m.watch(w, r, responseCodec)
		return
	}
	if sharedAnswers[call.GetType()] != nil { // a large response, which is encoded once for many callers
		m.respondShared(w, r, call.GetType(), responseCodec)
		return
	}
	response, err := m.answer(r.Context(), call)
	if err != nil {
		fail(w, err)
		return
	}
	body, err := responseCodec.Marshal(response)
	if err != nil {
		fail(w, err)
		return
	}
	httpserve.Respond(w, r, responseCodec.ContentType(), body)
}

// setLoggingLevel carries out the SET_LOGGING_LEVEL call.
func (m *Master) setLoggingLevel(c *master.Call_SetLoggingLevel) error {
	if c == nil {
		return fmt.Errorf("set_logging_level is missing: %w", errs.Invalid)
	}
	return m.deps.LogLevel.SetFor(c.GetLevel(), time.Duration(c.GetDuration().GetNanoseconds()))
}

// answer returns the response to a call that only reads.
func (m *Master) answer(ctx context.Context, call *master.Call) (*master.Response, error) {
	switch call.GetType() {
	case master.Call_GET_HEALTH:
		return &master.Response{
			Type:      master.Response_GET_HEALTH.Enum(),
			GetHealth: &master.Response_GetHealth{Healthy: proto.Bool(true)},
		}, nil
	case master.Call_GET_FLAGS:
		return &master.Response{Type: master.Response_GET_FLAGS.Enum(), GetFlags: &master.Response_GetFlags{Flags: m.flagList()}}, nil
	case master.Call_GET_VERSION:
		return &master.Response{
			Type:       master.Response_GET_VERSION.Enum(),
			GetVersion: &master.Response_GetVersion{VersionInfo: m.deps.Version},
		}, nil
	case master.Call_GET_MASTER:
		started, elected := core.Seconds(m.started), core.Seconds(m.loop().elected)
		return &master.Response{
			Type:      master.Response_GET_MASTER.Enum(),
			GetMaster: &master.Response_GetMaster{MasterInfo: m.loop().info, StartTime: &started, ElectedTime: &elected},
		}, nil
	case master.Call_GET_LOGGING_LEVEL:
		return &master.Response{
			Type:            master.Response_GET_LOGGING_LEVEL.Enum(),
			GetLoggingLevel: &master.Response_GetLoggingLevel{Level: proto.Uint32(m.deps.LogLevel.Get())},
		}, nil
	case master.Call_LIST_FILES:
		return m.listFiles(call.GetListFiles())
	case master.Call_READ_FILE:
		return m.readFile(call.GetReadFile())
	case master.Call_GET_AUTHORITY:
		return m.getAuthority(ctx)
	case master.Call_EXPLAIN:
		return m.explain(call.GetExplain())
	case master.Call_GET_SECRETS:
		return m.listSecrets(guard.Caller(ctx))
	case master.Call_GET_HISTORY:
		return m.getHistory(ctx, call.GetGetHistory())
	default:
		return m.show(ctx, call.GetType())
	}
}

// show builds the response to a call from a snapshot of the core, omitting what the caller may not
// see. It returns errs.Unsupported for a call that is not in snapshotAnswers.
func (m *Master) show(ctx context.Context, call master.Call_Type) (*master.Response, error) {
	show, ok := snapshotAnswers[call]
	if !ok {
		return nil, fmt.Errorf("call %v is not supported: %w", call, errs.Unsupported)
	}
	read := m.read // filters the snapshot for the caller

	if call == master.Call_GET_METRICS { // metrics cover the whole cluster, so they are not filtered
		read = func(context.Context) (*core.Snapshot, error) { return m.loop().read() }
	}
	s, err := read(ctx)
	if err != nil {
		return nil, err
	}
	response, hidden := show(m, s), m.hiddenRoleFunc(ctx)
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
var snapshotAnswers = map[master.Call_Type]func(*Master, *core.Snapshot) *master.Response{
	master.Call_GET_METRICS: func(m *Master, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_METRICS.Enum(), GetMetrics: &master.Response_GetMetrics{Metrics: m.metricList(s)}}
	},
	master.Call_GET_OPERATIONS: func(_ *Master, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_OPERATIONS.Enum(), GetOperations: showOperations(s)}
	},
	master.Call_GET_ROLES: func(m *Master, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_ROLES.Enum(), GetRoles: &master.Response_GetRoles{Roles: showRoles(s, m.cfg.Roles)}}
	},
	master.Call_GET_WEIGHTS: func(_ *Master, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_WEIGHTS.Enum(), GetWeights: &master.Response_GetWeights{WeightInfos: showWeights(s)}}
	},
	master.Call_GET_QUOTA: func(_ *Master, s *core.Snapshot) *master.Response {
		return &master.Response{Type: master.Response_GET_QUOTA.Enum(), GetQuota: &master.Response_GetQuota{Status: showQuota(s)}}
	},
	master.Call_GET_MAINTENANCE_SCHEDULE: func(_ *Master, s *core.Snapshot) *master.Response {
		return &master.Response{
			Type:                   master.Response_GET_MAINTENANCE_SCHEDULE.Enum(),
			GetMaintenanceSchedule: &master.Response_GetMaintenanceSchedule{Schedule: s.Schedule},
		}
	},
	master.Call_GET_MAINTENANCE_STATUS: func(_ *Master, s *core.Snapshot) *master.Response {
		return &master.Response{
			Type:                 master.Response_GET_MAINTENANCE_STATUS.Enum(),
			GetMaintenanceStatus: &master.Response_GetMaintenanceStatus{Status: showMaintenance(s)},
		}
	},
}

func (m *Master) flagList() []*v1.Flag {
	var flags []*v1.Flag
	for name, value := range m.deps.Flags {
		flags = append(flags, &v1.Flag{Name: &name, Value: &value})
	}
	slices.SortFunc(flags, func(a, b *v1.Flag) int { return strings.Compare(a.GetName(), b.GetName()) })
	return flags
}

func showAgent(a *core.Agent) *master.Response_GetAgents_Agent {
	return &master.Response_GetAgents_Agent{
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
	}
}

func showUnreachable(a *roster.Agent) *master.Response_GetAgents_UnreachableAgent {
	return &master.Response_GetAgents_UnreachableAgent{
		AgentId: a.Info.Id, Hostname: a.Info.Hostname, Port: a.Info.Port, UnreachableTime: core.TimeInfo(a.Since),
		Deactivated: &a.Deactivated, DrainInfo: a.Drain,
	}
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

// clusterUsage returns, for each agent, task and executor, what it was allocated and what it uses.
func clusterUsage(s *core.Snapshot) *usage.Cluster {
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
