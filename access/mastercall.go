package access

import (
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// Cluster looks up the frameworks and agents that calls to the master name only by ID.
type Cluster interface {
	// Framework returns the user and the principal of a framework; both are empty if there
	// is none.
	Framework(ids.FrameworkID) (user, principal string)
	// Hostname returns the host name of an agent, empty if there is none.
	Hostname(ids.AgentID) string
}

// masterCall returns the permissions that a call to the master needs.
type masterCall func(*master.Call, Cluster) []Need

// open is the masterCall for calls that need no permission. Either they reveal nothing about the cluster's users,
// or the server filters the answer down to what the caller may see.
func open(*master.Call, Cluster) []Need { return nil }

func needs(a Action, value string) masterCall {
	return func(*master.Call, Cluster) []Need { return []Need{{a, Object{Value: value}}} }
}

// secret returns the masterCall for an action on one secret. If the call names no principal, the server must have
// filled in the caller's.
func secret[C interface {
	GetPrincipal() string
	GetName() string
}](a Action, of func(*master.Call) C) masterCall {
	return func(c *master.Call, _ Cluster) []Need {
		return []Need{{a, Secret(of(c).GetPrincipal(), of(c).GetName())}}
	}
}

func operation(c *master.Call, _ Cluster) []Need { return Operation(OperationOf(c), "") }

func onAgent(a Action, id func(*master.Call) *v1.AgentID) masterCall {
	return func(c *master.Call, state Cluster) []Need {
		return []Need{{a, Object{Value: state.Hostname(ids.AgentID(id(c).GetValue()))}}}
	}
}

func machines(a Action, list func(*master.Call) []*v1.MachineID) masterCall {
	return func(c *master.Call, _ Cluster) []Need {
		needs := []Need{}
		for _, m := range list(c) {
			name := m.GetHostname()
			if name == "" {
				name = m.GetIp()
			}
			needs = append(needs, Need{a, Object{Value: name}})
		}
		return needs
	}
}

func framework(a Action, id func(*master.Call) *v1.FrameworkID) masterCall {
	return func(c *master.Call, state Cluster) []Need {
		user, principal := state.Framework(ids.FrameworkID(id(c).GetValue()))
		value := user
		if a == TeardownFrameworks {
			value = principal
		}
		return []Need{{a, Object{Value: value, Owner: principal}}}
	}
}

func roles(a Action, list func(*master.Call) []string) masterCall {
	return func(c *master.Call, _ Cluster) []Need {
		needs := []Need{}
		for _, r := range list(c) {
			needs = append(needs, Need{a, Object{Value: r}})
		}
		return needs
	}
}

// masterCalls has every call of the master's operator API.
var masterCalls = map[master.Call_Type]masterCall{
	master.Call_GET_HEALTH:  open,
	master.Call_GET_VERSION: open,
	master.Call_GET_MASTER:  open,

	// Filtered.
	master.Call_GET_STATE:                open,
	master.Call_GET_AGENTS:               open,
	master.Call_GET_FRAMEWORKS:           open,
	master.Call_GET_EXECUTORS:            open,
	master.Call_GET_TASKS:                open,
	master.Call_GET_OPERATIONS:           open,
	master.Call_GET_ROLES:                open,
	master.Call_GET_WEIGHTS:              open,
	master.Call_GET_QUOTA:                open,
	master.Call_GET_USAGE:                open,
	master.Call_GET_HISTORY:              open,
	master.Call_SUBSCRIBE:                open,
	master.Call_GET_SECRETS:              open,
	master.Call_GET_MAINTENANCE_SCHEDULE: needs(GetMaintenanceSchedules, ""),
	master.Call_GET_MAINTENANCE_STATUS:   needs(GetMaintenanceStatuses, ""),

	master.Call_GET_FLAGS:         needs(ViewFlags, ""),
	master.Call_GET_METRICS:       needs(GetEndpoints, "/metrics/snapshot"),
	master.Call_GET_LOGGING_LEVEL: needs(GetEndpoints, "/logging/toggle"),
	master.Call_SET_LOGGING_LEVEL: needs(SetLogLevel, ""),
	master.Call_LIST_FILES:        needs(AccessMesosLogs, ""),
	master.Call_READ_FILE:         needs(AccessMesosLogs, ""),
	master.Call_EXPLAIN:           framework(ViewFrameworks, func(c *master.Call) *v1.FrameworkID { return c.GetExplain().GetFrameworkId() }),

	master.Call_GET_AUTHORITY:     needs(ManageAuthority, ""),
	master.Call_ROTATE_AUTHORITY:  needs(ManageAuthority, ""),
	master.Call_REVOKE_MACHINE:    needs(ManageAuthority, ""),
	master.Call_ROTATE_JOIN_TOKEN: needs(ManageAuthority, ""),

	master.Call_TEARDOWN:  framework(TeardownFrameworks, func(c *master.Call) *v1.FrameworkID { return c.GetTeardown().GetFrameworkId() }),
	master.Call_KILL_TASK: framework(TeardownFrameworks, func(c *master.Call) *v1.FrameworkID { return c.GetKillTask().GetFrameworkId() }),

	master.Call_RESERVE_RESOURCES:   operation,
	master.Call_UNRESERVE_RESOURCES: operation,
	master.Call_CREATE_VOLUMES:      operation,
	master.Call_DESTROY_VOLUMES:     operation,
	master.Call_GROW_VOLUME:         operation,
	master.Call_SHRINK_VOLUME:       operation,

	master.Call_PUT_SECRET:    secret(PutSecrets, (*master.Call).GetPutSecret),
	master.Call_REMOVE_SECRET: secret(RemoveSecrets, (*master.Call).GetRemoveSecret),

	master.Call_UPDATE_WEIGHTS: roles(UpdateWeights, func(c *master.Call) (names []string) {
		for _, w := range c.GetUpdateWeights().GetWeightInfos() {
			names = append(names, w.GetRole())
		}
		return names
	}),
	master.Call_UPDATE_QUOTA: roles(UpdateQuotas, func(c *master.Call) (names []string) {
		for _, q := range c.GetUpdateQuota().GetQuotaConfigs() {
			names = append(names, q.GetRole())
		}
		return names
	}),
	master.Call_SET_QUOTA: roles(UpdateQuotas,
		func(c *master.Call) []string { return []string{c.GetSetQuota().GetQuotaRequest().GetRole()} }),
	master.Call_REMOVE_QUOTA: roles(UpdateQuotas, func(c *master.Call) []string { return []string{c.GetRemoveQuota().GetRole()} }),

	master.Call_UPDATE_MAINTENANCE_SCHEDULE: needs(UpdateMaintenanceSchedules, ""), // it replaces the whole schedule
	master.Call_START_MAINTENANCE: machines(StartMaintenances,
		func(c *master.Call) []*v1.MachineID { return c.GetStartMaintenance().GetMachines() }),
	master.Call_STOP_MAINTENANCE: machines(StopMaintenances,
		func(c *master.Call) []*v1.MachineID { return c.GetStopMaintenance().GetMachines() }),

	master.Call_MARK_AGENT_GONE:  onAgent(MarkAgentsGone, func(c *master.Call) *v1.AgentID { return c.GetMarkAgentGone().GetAgentId() }),
	master.Call_DRAIN_AGENT:      onAgent(DrainAgents, func(c *master.Call) *v1.AgentID { return c.GetDrainAgent().GetAgentId() }),
	master.Call_DEACTIVATE_AGENT: onAgent(DeactivateAgents, func(c *master.Call) *v1.AgentID { return c.GetDeactivateAgent().GetAgentId() }),
	master.Call_REACTIVATE_AGENT: onAgent(ReactivateAgents, func(c *master.Call) *v1.AgentID { return c.GetReactivateAgent().GetAgentId() }),
}

// MasterCall returns the permissions that a call to the master's operator API needs. It returns false if the
// call's type is not in masterCalls; the server must not execute such a call.
func MasterCall(c *master.Call, state Cluster) ([]Need, bool) {
	f, ok := masterCalls[c.GetType()]
	if !ok {
		return nil, false
	}
	return f(c, state), true
}

// OperationOf converts an operator's call, such as RESERVE_RESOURCES, to the matching offer operation. It returns
// nil for calls that have none.
func OperationOf(c *master.Call) *v1.Offer_Operation {
	op := &v1.Offer_Operation{}
	switch c.GetType() {
	case master.Call_RESERVE_RESOURCES:
		op.Type, op.Reserve = v1.Offer_Operation_RESERVE.Enum(), &v1.Offer_Operation_Reserve{
			Resources: c.GetReserveResources().GetResources(), Source: c.GetReserveResources().GetSource(),
		}
	case master.Call_UNRESERVE_RESOURCES:
		op.Type = v1.Offer_Operation_UNRESERVE.Enum()
		op.Unreserve = &v1.Offer_Operation_Unreserve{Resources: c.GetUnreserveResources().GetResources()}
	case master.Call_CREATE_VOLUMES:
		op.Type, op.Create = v1.Offer_Operation_CREATE.Enum(), &v1.Offer_Operation_Create{Volumes: c.GetCreateVolumes().GetVolumes()}
	case master.Call_DESTROY_VOLUMES:
		op.Type, op.Destroy = v1.Offer_Operation_DESTROY.Enum(), &v1.Offer_Operation_Destroy{Volumes: c.GetDestroyVolumes().GetVolumes()}
	case master.Call_GROW_VOLUME:
		op.Type, op.GrowVolume = v1.Offer_Operation_GROW_VOLUME.Enum(), &v1.Offer_Operation_GrowVolume{Volume: c.GetGrowVolume().GetVolume()}
	case master.Call_SHRINK_VOLUME:
		op.Type = v1.Offer_Operation_SHRINK_VOLUME.Enum()
		op.ShrinkVolume = &v1.Offer_Operation_ShrinkVolume{Volume: c.GetShrinkVolume().GetVolume()}
	default:
		return nil
	}
	return op
}
