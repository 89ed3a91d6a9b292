package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mesos/legacy"
	"mezzo/api/mesos/mesosjson"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/httpserve"
	"mezzo/master/core"
	"mezzo/master/policy"
)

// updateWeights returns the event for the UPDATE_WEIGHTS call.
func updateWeights(call *master.Call) (core.Event, error) {
	if call.UpdateWeights == nil {
		return nil, fmt.Errorf("update_weights is missing: %w", errs.Invalid)
	}
	return weightsEvent(call.GetUpdateWeights().GetWeightInfos())
}

// weightsEvent validates list and returns the event that sets these weights.
func weightsEvent(list []*v1.WeightInfo) (core.Event, error) {
	weights := map[string]policy.Weight{}
	for _, info := range list {
		role := info.GetRole()
		if _, duplicate := weights[role]; duplicate {
			return nil, fmt.Errorf("role %q is named twice: %w", role, errs.Invalid)
		}
		w, err := ParseWeight(info.GetWeight())
		if err != nil {
			return nil, fmt.Errorf("weight of role %q: %w", role, err)
		}
		weights[role] = w
	}
	return core.SetWeights{Weights: weights}, nil
}

// ParseWeight converts v to a fixed-point weight with three decimals. It rejects NaN and values out
// of range.
func ParseWeight(v float64) (policy.Weight, error) {
	w := math.Round(v * float64(policy.DefaultWeight)) // DefaultWeight is 1000, the fixed-point form of 1
	if !(w >= 1 && w <= math.MaxUint32) {              // negated, so that NaN fails too
		return 0, fmt.Errorf("%v is out of range: must be from 0.001 to %v: %w", v, math.MaxUint32/uint32(policy.DefaultWeight), errs.Invalid)
	}
	return policy.Weight(w), nil
}

// showWeights returns the weights in s, sorted by role. A snapshot omits roles with the default weight of 1.
func showWeights(s *core.Snapshot) []*v1.WeightInfo {
	out := []*v1.WeightInfo{}
	for _, role := range slices.Sorted(maps.Keys(s.Weights)) {
		out = append(out, &v1.WeightInfo{Role: &role, Weight: proto.Float64(s.Weights[role].Float())})
	}
	return out
}

// getWeights serves GET /weights. It omits the roles that the caller may not see.
func (h *endpoints) getWeights(w http.ResponseWriter, r *http.Request) {
	s, err := h.reader.readCurrent(r.Context())
	if err != nil {
		Fail(w, err)
		return
	}
	list, hidden := []json.RawMessage{}, h.reader.hiddenRoleFunc(r.Context())
	for _, info := range showWeights(s) {
		if !hidden(info.GetRole()) {
			list = append(list, legacy.Message(info))
		}
	}
	RespondJSON(w, r, list)
}

// putWeights serves PUT /weights, whose body is a JSON list of WeightInfo. The request is authorized,
// applied and answered as an UPDATE_WEIGHTS call.
func (h *endpoints) putWeights(w http.ResponseWriter, r *http.Request) {
	body, ok := readBody(w, r)
	if !ok {
		return
	}
	var list []json.RawMessage
	if err := json.Unmarshal(body, &list); err != nil {
		httpserve.Refuse(w, http.StatusBadRequest, "read weights: %v", err)
		return
	}
	infos := make([]*v1.WeightInfo, len(list))
	for i, text := range list {
		infos[i] = &v1.WeightInfo{}
		if err := mesosjson.Unmarshal(text, infos[i]); err != nil {
			Fail(w, err)
			return
		}
	}
	h.operator.change(w, r, &master.Call{
		Type: master.Call_UPDATE_WEIGHTS.Enum(), UpdateWeights: &master.Call_UpdateWeights{WeightInfos: infos},
	}, nil)
}
