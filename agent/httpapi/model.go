package httpapi

import (
	"encoding/json"
	"math"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/workdir"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesosjson"
	"mezzo/resources"
)

// object is a JSON object of the older endpoints, such as /state. Their format differs from that of the v1 messages.
//
// Source: mesos common/http.cpp.
type object = map[string]any

// messageJSON returns the JSON of a v1 message; nil if the message is not set.
func messageJSON[M proto.Message](m M) (any, error) {
	if !m.ProtoReflect().IsValid() {
		return nil, nil
	}
	b, err := mesosjson.Marshal(m)
	return json.RawMessage(b), err
}

// messagesJSON returns the JSON of v1 messages. The list is never null.
func messagesJSON[M proto.Message](list []M) ([]any, error) {
	out := make([]any, 0, len(list))
	for _, m := range list {
		b, err := mesosjson.Marshal(m)
		if err != nil {
			return nil, err
		}
		out = append(out, json.RawMessage(b))
	}
	return out, nil
}

// resourcesModel returns the total of each resource by name. The names of revocable resources end in "_revocable".
func resourcesModel(r resources.Resources) object {
	// The standard resources are always present, even if r has none of them.
	o := object{"cpus": 0, "gpus": 0, "mem": 0, "disk": 0}
	addTotals(o, r.NonRevocable(), "")
	addTotals(o, r.Revocable(), "_revocable")
	return o
}

// addTotals stores the total of each resource in o, under its name plus suffix. Scalars become
// numbers, and ranges and sets become strings.
func addTotals(o object, r resources.Resources, suffix string) {
	ranges := make(map[string]resources.Ranges)
	sets := make(map[string]resources.Set)
	for item := range r.All() {
		name := item.Name()
		switch item.Kind() {
		case resources.KindScalar:
			o[name+suffix] = r.Total(name).Float()
		case resources.KindRanges:
			ranges[name] = ranges[name].Union(item.Ranges())
			o[name+suffix] = ranges[name].String()
		case resources.KindSet:
			sets[name] = sets[name].Union(item.Set())
			o[name+suffix] = sets[name].String()
		}
	}
}

// resourcesOf parses resources. If they are invalid, as those of a refused task can be, the result is empty.
func resourcesOf(list []*v1.Resource) resources.Resources {
	r, err := resources.FromProto(list)
	if err != nil {
		return resources.Resources{}
	}
	return r
}

// attributesModel returns attributes by name. Scalars become numbers, and all other values strings.
func attributesModel(list []*v1.Attribute) object {
	o := make(object)
	for _, a := range list {
		switch a.GetType() {
		case v1.Value_SCALAR:
			o[a.GetName()] = a.GetScalar().GetValue()
		case v1.Value_RANGES:
			var rs resources.Ranges
			for _, r := range a.GetRanges().GetRange() {
				rs = append(rs, resources.Range{Begin: r.GetBegin(), End: r.GetEnd()})
			}
			o[a.GetName()] = resources.NewRanges(rs...).String()
		case v1.Value_SET:
			o[a.GetName()] = resources.NewSet(a.GetSet().GetItem()...).String()
		case v1.Value_TEXT:
			o[a.GetName()] = a.GetText().GetValue()
		}
	}
	return o
}

// taskModel returns a task as /state shows it.
func taskModel(t *v1.Task) (object, error) {
	o := object{
		"id": t.GetTaskId().GetValue(), "name": t.GetName(),
		"framework_id": t.GetFrameworkId().GetValue(), "executor_id": t.GetExecutorId().GetValue(),
		"slave_id": t.GetAgentId().GetValue(), "state": t.GetState().String(),
		"resources": resourcesModel(resourcesOf(t.GetResources())), "role": workdir.RoleOf(t.GetResources()),
	}
	if len(t.GetLimits()) > 0 {
		limits := make(object)
		for name, v := range t.GetLimits() {
			limits[name] = jsonNumber(v.GetValue())
		}
		o["limits"] = limits
	}
	if t.User != nil {
		o["user"] = t.GetUser()
	}
	statuses := make([]any, 0, len(t.GetStatuses()))
	for _, s := range t.GetStatuses() {
		m, err := statusModel(s)
		if err != nil {
			return nil, err
		}
		statuses = append(statuses, m)
	}
	o["statuses"] = statuses
	if t.Labels != nil {
		labels, err := messagesJSON(t.GetLabels().GetLabels())
		if err != nil {
			return nil, err
		}
		o["labels"] = labels
	}
	return o, addMessages(o, map[string]proto.Message{
		"discovery": t.GetDiscovery(), "container": t.GetContainer(), "health_check": t.GetHealthCheck(),
	})
}

// addMessages stores the JSON of each non-nil message in o, under its key in ms.
func addMessages(o object, ms map[string]proto.Message) error {
	for name, m := range ms {
		v, err := messageJSON(m)
		if err != nil {
			return err
		}
		if v != nil {
			o[name] = v
		}
	}
	return nil
}

// jsonNumber returns v for encoding as JSON. Infinity and NaN become strings, because JSON has no such numbers.
func jsonNumber(v float64) any {
	switch {
	case math.IsInf(v, 0):
		return "Infinity"
	case math.IsNaN(v):
		return "NaN"
	default:
		return v
	}
}

// statusModel returns a task status as /state shows it.
func statusModel(s *v1.TaskStatus) (object, error) {
	o := object{"state": s.GetState().String(), "timestamp": s.GetTimestamp()}
	if s.Healthy != nil {
		o["healthy"] = s.GetHealthy()
	}
	if s.Labels != nil {
		labels, err := messagesJSON(s.GetLabels().GetLabels())
		if err != nil {
			return nil, err
		}
		o["labels"] = labels
	}
	return o, addMessages(o, map[string]proto.Message{"container_status": s.GetContainerStatus()})
}
