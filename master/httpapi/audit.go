package httpapi

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/access/guard"
	"mezzo/access/trail"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/audit"
)

// intend describes an operator's call for the audit trail, before the call is authorized. The result is nil for a read.
func (h *operatorAPI) intend(r *http.Request, call *master.Call) []audit.Action {
	actions := trail.OfMasterCall(call, &clusterLookup{loop: h.loop(), account: guard.Account(r.Context())}, h.guard.Policy())
	if len(actions) > 0 {
		h.guard.Intend(r, actions[0])
	}
	return actions
}

// intend is the same for a framework's call, before the core changes it. Call record once the core has accepted the call. An ACCEPT
// may be allowed only in part; forbidden maps each denied operation or task to the reason.
func (h *schedulerAPI) intend(r *http.Request, call *scheduler.Call, principal string) (record func(forbidden map[proto.Message]string)) {
	var action audit.Action
	var isChange bool
	if h.guard.IsAudited(r) {
		action, isChange = trail.OfSchedulerCall(call, principal)
		h.guard.Intend(r, action)
	}
	return func(forbidden map[proto.Message]string) {
		if t := call.GetType(); t == scheduler.Call_SUBSCRIBE || t == scheduler.Call_TEARDOWN {
			h.guard.AuditLeaderless(r, audit.OK, action)
		} else if isChange {
			h.guard.AuditFrequent(r, audit.Allowed, action)
		}
		if len(forbidden) > 0 {
			h.guard.AuditRefusal(r, strings.Join(slices.Compact(slices.Sorted(maps.Values(forbidden))), "; "))
		}
	}
}
