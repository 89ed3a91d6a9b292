package httpapi

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/mesosjson"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/quota"
	"mezzo/internal/httpserve"
	"mezzo/master/core"
	"mezzo/master/policy"
)

// updateQuota returns the event for the UPDATE_QUOTA call.
func updateQuota(call *master.Call) (core.Event, error) {
	if call.UpdateQuota == nil {
		return nil, fmt.Errorf("update_quota is missing: %w", errs.Invalid)
	}
	quotas, err := parseQuotas(call.GetUpdateQuota().GetQuotaConfigs())
	if err != nil {
		return nil, err
	}
	expected, err := parseQuotas(call.GetUpdateQuota().GetExpectedConfigs())
	return core.SetQuotas{Quotas: quotas, Expected: expected, Force: call.GetUpdateQuota().GetForce()}, err
}

// parseQuotas returns the quotas of configs, by role.
func parseQuotas(configs []*quota.QuotaConfig) (map[string]allocator.Quota, error) {
	quotas := map[string]allocator.Quota{}
	for _, c := range configs {
		if _, duplicate := quotas[c.GetRole()]; duplicate {
			return nil, fmt.Errorf("role %q is named twice: %w", c.GetRole(), errs.Invalid)
		}
		guarantee, err := parseAmounts(c.GetGuarantees(), false /* keepZeros */)
		if err != nil {
			return nil, fmt.Errorf("guarantees of role %q: %w", c.GetRole(), err)
		}
		limit, err := parseAmounts(c.GetLimits(), true /* keepZeros */)
		if err != nil {
			return nil, fmt.Errorf("limits of role %q: %w", c.GetRole(), err)
		}
		quotas[c.GetRole()] = allocator.Quota{Guarantee: guarantee, Limit: limit}
	}
	return quotas, nil
}

// parseAmounts converts the guarantees or limits of a QuotaConfig to quantities. Zero amounts are
// dropped unless keepZeros is set. Limits need keepZeros, because a limit of 0 forbids the resource,
// whereas a guarantee of 0 has no effect.
func parseAmounts(m map[string]*v1.Value_Scalar, keepZeros bool) (resources.Quantities, error) {
	var out resources.Quantities
	for _, name := range slices.Sorted(maps.Keys(m)) {
		amount, err := resources.ScalarOf(m[name].GetValue())
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", name, err)
		case name == "":
			return nil, fmt.Errorf("a resource has no name: %w", errs.Invalid)
		case amount > 0 || keepZeros:
			out = append(out, resources.Quantity{Name: name, Amount: amount})
		}
	}
	return out, nil
}

// setQuota returns the event for the SET_QUOTA call, the predecessor of UPDATE_QUOTA.
func setQuota(call *master.Call) (core.Event, error) {
	if call.SetQuota == nil {
		return nil, fmt.Errorf("set_quota is missing: %w", errs.Invalid)
	}
	return quotaRequest(call.GetSetQuota().GetQuotaRequest())
}

// quotaRequest returns the event for the payload of SET_QUOTA: the guarantee is the limit too,
// and the role must not have a quota yet.
func quotaRequest(q *quota.QuotaRequest) (core.Event, error) {
	for i, r := range q.GetGuarantee() {
		if slices.ContainsFunc(q.GetGuarantee()[:i], func(o *v1.Resource) bool { return o.GetName() == r.GetName() }) {
			return nil, fmt.Errorf("guarantee of role %q has %s twice: %w", q.GetRole(), r.GetName(), errs.Invalid)
		}
	}
	r, err := resources.FromProto(q.GetGuarantee())
	if err != nil {
		return nil, fmt.Errorf("guarantee of role %q: %w", q.GetRole(), err)
	}
	amounts := r.Quantities()
	// Quantities keeps only names and scalar amounts. The round trip therefore changes r if it has
	// anything else, such as ranges or reservations.
	if len(amounts) == 0 || !r.Equal(amounts.Resources()) {
		return nil, fmt.Errorf("guarantee of role %q must consist of one or more plain scalar amounts, got %q: %w", q.GetRole(), r, errs.Invalid)
	}
	return core.SetQuotas{
		Quotas: map[string]allocator.Quota{q.GetRole(): {Guarantee: amounts, Limit: amounts}},
		Force:  q.GetForce(),
		Before: policy.MustNotHaveQuota,
	}, nil
}

// removeQuota returns the event for the REMOVE_QUOTA call.
func removeQuota(call *master.Call) (core.Event, error) {
	if call.RemoveQuota == nil {
		return nil, fmt.Errorf("remove_quota is missing: %w", errs.Invalid)
	}
	// Setting an empty quota removes it. The core rejects the event if the role has no quota.
	return core.SetQuotas{Quotas: map[string]allocator.Quota{call.GetRemoveQuota().GetRole(): {}}, Before: policy.MustHaveQuota}, nil
}

// showQuota returns the quotas of all roles, both in Configs and, for roles with a guarantee, in the
// legacy field Infos.
func showQuota(s *core.Snapshot) *quota.QuotaStatus {
	out := &quota.QuotaStatus{}
	for i := range s.Quotas {
		q := &s.Quotas[i]
		out.Configs = append(out.Configs, &quota.QuotaConfig{
			Role:       &q.Role,
			Guarantees: showAmounts(q.Guarantee),
			Limits:     showAmounts(q.Limit),
		})
		if len(q.Guarantee) > 0 {
			out.Infos = append(out.Infos, &quota.QuotaInfo{Role: &q.Role, Guarantee: q.Guarantee.Resources().Proto()})
		}
	}
	return out
}

func showAmounts(q resources.Quantities) map[string]*v1.Value_Scalar {
	out := map[string]*v1.Value_Scalar{}
	for _, a := range q {
		out[a.Name] = &v1.Value_Scalar{Value: proto.Float64(a.Amount.Float())}
	}
	return out
}

// getQuota serves GET /quota.
func (h *endpoints) getQuota(w http.ResponseWriter, r *http.Request) {
	s, err := h.reader.readCurrent(r.Context())
	if err != nil {
		Fail(w, err)
		return
	}
	body, err := mesosjson.Marshal(showQuota(s))
	if err != nil {
		Fail(w, err)
		return
	}
	httpserve.Respond(w, r, "application/json", body)
}

// postQuota serves POST /quota: a QuotaRequest as JSON.
func (h *endpoints) postQuota(w http.ResponseWriter, r *http.Request) {
	body, ok := readBody(w, r)
	if !ok {
		return
	}
	q := &quota.QuotaRequest{}
	if err := mesosjson.Unmarshal(body, q); err != nil {
		Fail(w, err)
		return
	}
	h.operator.change(w, r, &master.Call{Type: master.Call_SET_QUOTA.Enum(), SetQuota: &master.Call_SetQuota{QuotaRequest: q}}, nil)
}

// deleteQuota serves DELETE /quota/ROLE.
func (h *endpoints) deleteQuota(w http.ResponseWriter, r *http.Request) {
	_, role, _ := strings.Cut(httpserve.Normalize(r.URL.Path, "/master"), "/quota/")
	h.operator.change(w, r, &master.Call{Type: master.Call_REMOVE_QUOTA.Enum(), RemoveQuota: &master.Call_RemoveQuota{Role: &role}}, nil)
}
