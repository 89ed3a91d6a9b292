package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/master/core"
)

const (
	// roleReviewInterval is how often the master looks for a change of the rules or teams, on behalf of a framework with refused
	// roles. After a change, the core checks those roles again.
	roleReviewInterval = time.Second
	// maxRoleReviewInterval is how often the core checks them without such a change, because a quota can also allow a role.
	// It is longer, because a tenant can have thousands of refused roles, and all tenants share the core's goroutine.
	maxRoleReviewInterval = 15 * time.Second
)

// mayUseRoles reports whether the caller of r may subscribe with the roles in info. If not, it writes the error response. If the
// framework has an ID, one allowed role is enough here, and the core decides about the others.
func (h *schedulerAPI) mayUseRoles(w http.ResponseWriter, r *http.Request, info *v1.FrameworkInfo) bool {
	policy, caller := h.guard.Policy(), guard.Caller(r.Context())
	needs := access.Subscription(info)
	if info.GetId().GetValue() != "" && slices.ContainsFunc(needs, func(n access.Need) bool { return policy.Allows(caller, n) }) {
		needs = nil
	}
	return h.guard.Allow(w, r, needs...)
}

// roleCheck returns the core.SchedulerCall.CheckRole for the caller of r.
func (h *schedulerAPI) roleCheck(r *http.Request) func(role string) error {
	policy, caller := h.guard.Policy(), guard.Caller(r.Context())
	return func(role string) error {
		if d := policy.Decide(caller, access.Need{Action: access.RegisterFrameworks, Object: access.Object{Value: role}}); !d.Allowed {
			return fmt.Errorf("%s: %w", d.Refusal(), errs.Forbidden)
		}
		return nil
	}
}

// auditForbidden writes an audit line if the core has refused a call for lack of a permission.
func (h *schedulerAPI) auditForbidden(r *http.Request, err error) {
	if errors.Is(err, errs.Forbidden) {
		h.guard.AuditRefusal(r, errs.Text(err))
	}
}

// newRoleReview returns a function that starts to check the refused roles of the framework on a stream, until none is left or
// ctx ends. r is the SUBSCRIBE request. Any goroutine may call the function, which does not block.
func (h *schedulerAPI) newRoleReview(ctx context.Context, r *http.Request, account string, stream core.StreamID) (start func()) {
	wake := make(chan struct{}, 1)
	var reviewedPolicy *access.Policy // the policy at the latest review
	var reviewedAt time.Time
	isDone := func() bool {
		policy := h.guard.Policy()
		if policy == reviewedPolicy && time.Since(reviewedAt) < maxRoleReviewInterval {
			return false
		}
		reply, err := h.loop().Ask(account, core.ReviewRoles{Stream: stream, CheckRole: h.roleCheck(r), CheckQuota: h.quotaCheck(r)})
		if err != nil {
			return false
		}
		reviewedPolicy, reviewedAt = policy, time.Now()
		return !reply.RolesRefused
	}
	run := func() {
		for ctx.Err() == nil {
			select {
			case <-wake:
				_ = pause.Until(ctx, roleReviewInterval, isDone) // it fails only when ctx ends
			case <-ctx.Done():
			}
		}
	}
	runOnce := sync.OnceFunc(func() { supervise.Go(ctx, run) }) // most frameworks never need the goroutine
	return func() {
		runOnce()
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}
