package httpapi

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1/scheduler"
)

// maxAuditBytes is the length at which the text about one call is cut off.
const maxAuditBytes = 1000

// auditText describes a framework's call for the audit log. It is empty for calls that change no task,
// reservation or framework. It is also empty if the audit log is part of the master's log, which has a
// line for each of these changes already.
func (h *schedulerAPI) auditText(call *scheduler.Call) string {
	if !h.cfg.SeparateAudit {
		return ""
	}
	var details []string
	switch call.GetType() {
	case scheduler.Call_ACCEPT:
		for _, op := range call.GetAccept().GetOperations() {
			details = append(details, op.GetType().String())
			for _, t := range slices.Concat(op.GetLaunch().GetTaskInfos(), op.GetLaunchGroup().GetTaskGroup().GetTasks()) {
				details = append(details, t.GetTaskId().GetValue())
			}
		}
		if len(details) == 0 { // an ACCEPT without operations only declines its offers
			return ""
		}
	case scheduler.Call_KILL:
		details = []string{call.GetKill().GetTaskId().GetValue()}
	case scheduler.Call_SHUTDOWN:
		details = []string{call.GetShutdown().GetExecutorId().GetValue()}
	case scheduler.Call_TEARDOWN, scheduler.Call_UPDATE_FRAMEWORK: // logged without details
	default:
		return ""
	}
	text := fmt.Sprintf("%s of framework %s", call.GetType(), call.GetFrameworkId().GetValue())
	if len(details) > 0 {
		text += fmt.Sprintf(": %.*s", maxAuditBytes, strings.Join(details, " "))
	}
	return text
}

// audit writes up to two lines about a framework's call to the audit log: the description from
// auditText, and the reasons why parts of the call were denied. An ACCEPT may be allowed only in
// part; forbidden maps each denied operation or task to the reason.
func (h *schedulerAPI) audit(r *http.Request, text string, forbidden map[proto.Message]string) {
	if text != "" {
		h.guard.AuditChange(r, text)
	}
	if len(forbidden) > 0 {
		h.guard.AuditRefusal(r, strings.Join(slices.Compact(slices.Sorted(maps.Values(forbidden))), "; "))
	}
}
