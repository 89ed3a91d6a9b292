package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesosjson"
)

const (
	// maxGroupBytes limits the size of a group file.
	maxGroupBytes = 4 << 20
	// Default resources of a task in a group.
	groupCPUs, groupMiB = 0.1, 32
)

// readGroup reads the file of `mezzo run --group`, a JSON TaskGroupInfo as for mesos-execute. The file
// may leave out agent_id, which the offer determines, and task_id, name and resources, which
// have defaults.
func readGroup(file string) (*request, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("--group: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxGroupBytes+1))
	if err != nil {
		return nil, fmt.Errorf("--group: %w", err)
	}
	if len(data) > maxGroupBytes {
		return nil, fmt.Errorf("--group %s: has more than %d bytes", file, maxGroupBytes)
	}
	r, err := parseGroup(data)
	if err != nil {
		return nil, fmt.Errorf("--group %s: %w", file, err)
	}
	// Name the group after the file. taskName derives a valid name from an image reference, so the
	// file's name poses as one.
	base := filepath.Base(file)
	r.name = taskName(&taskSpec{image: strings.TrimSuffix(base, filepath.Ext(base))})
	return r, nil
}

// parseGroup parses the content of a group file. Tasks without an ID get one later, from
// assignTaskIDs.
func parseGroup(data []byte) (*request, error) {
	var group struct {
		Tasks []map[string]json.RawMessage `json:"tasks"`
	}
	if err := json.Unmarshal(data, &group); err != nil {
		return nil, fmt.Errorf(`want a task group, {"tasks": [{"name": …, "command": …}, …]}: %w`, err)
	}
	// Reject unknown fields, so that a misspelled one is not silently ignored.
	if err := checkFields("", data, (&v1.TaskGroupInfo{}).ProtoReflect().Descriptor()); err != nil {
		return nil, err
	}
	if len(group.Tasks) == 0 {
		return nil, errors.New(`the file has no tasks: want {"tasks": [{"name": …, "command": …}, …]}`)
	}
	r := &request{executor: groupExecutor()}
	seen := make(map[string]bool)
	for i, raw := range group.Tasks {
		p, err := parseMember(i, raw)
		if err != nil {
			return nil, fmt.Errorf("task %d: %w", i+1, err)
		}
		if id := p.task.GetTaskId().GetValue(); id != "" && seen[id] {
			return nil, fmt.Errorf("task %d: another task has the ID %q, too", i+1, id)
		}
		seen[p.task.GetTaskId().GetValue()] = true
		r.parts = append(r.parts, p)
	}
	return r, nil
}

// groupExecutor returns the ExecutorInfo of the default executor, which is built into the agent and
// runs task groups.
func groupExecutor() *v1.ExecutorInfo { return &v1.ExecutorInfo{Type: v1.ExecutorInfo_DEFAULT.Enum()} }

// parseMember parses the task at index i of a group and applies the defaults. The decoder insists on
// required fields, so parseMember first modifies raw by adding placeholders for the missing ones.
func parseMember(i int, raw map[string]json.RawMessage) (taskRequest, error) {
	if raw == nil {
		return taskRequest{}, errors.New(`want an object, {"name": …, "command": …}, not null`)
	}
	for field, placeholder := range map[string]string{"task_id": `{"value":""}`, "name": `""`} {
		if _, ok := raw[field]; !ok {
			raw[field] = json.RawMessage(placeholder)
		}
	}
	raw["agent_id"] = json.RawMessage(`{"value":""}`) // filled in from the offer
	taskJSON, err := json.Marshal(raw)
	if err != nil {
		return taskRequest{}, err
	}
	t := &v1.TaskInfo{}
	if err := mesosjson.Unmarshal(taskJSON, t); err != nil {
		return taskRequest{}, err
	}
	if t.GetName() == "" {
		name := t.GetTaskId().GetValue()
		if name == "" {
			name = fmt.Sprint("task-", i+1)
		}
		t.Name = &name
	}
	if err := errors.Join(checkName("name", t.GetName()), checkName("task_id", t.GetTaskId().GetValue())); err != nil {
		return taskRequest{}, err
	}
	want := map[string]float64{"cpus": groupCPUs, "mem": groupMiB}
	for _, r := range t.GetResources() {
		if r.Scalar == nil {
			return taskRequest{}, fmt.Errorf("resource %s: a task group can only ask for scalars like cpus and mem", r.GetName())
		}
		v := r.GetScalar().GetValue()
		// maxMiB serves as the upper bound for all resources. The negated form also rejects NaN.
		if !(v >= minAmount && v <= maxMiB) {
			return taskRequest{}, fmt.Errorf("resource %s: %v is not positive", r.GetName(), v)
		}
		want[r.GetName()] = v
	}
	return taskRequest{task: t, want: want}, nil
}
