package launch

import (
	"fmt"
	"reflect"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
)

// TestJobsKeepOutput checks which tasks keep their whole output.
func TestJobsKeepOutput(t *testing.T) {
	const disk = `resources { name: "disk" type: SCALAR scalar { value: 10 } }`
	for _, c := range []struct {
		labels    []string
		resources string
		want      *containerizer.KeepOutput
	}{
		{[]string{labels.Project}, disk, nil},
		{[]string{labels.OneOff}, "", &containerizer.KeepOutput{}},
		{[]string{labels.Project, labels.Run}, disk, &containerizer.KeepOutput{DiskBytes: 10 << 20}},
		{[]string{labels.OneOff, labels.Stream}, "", &containerizer.KeepOutput{}},
		{[]string{labels.OneOff, labels.Stream}, disk, nil},
	} {
		text := `name: "" task_id { value: "t" } agent_id { value: "a" } ` + c.resources + " labels {"
		for _, key := range c.labels {
			text += fmt.Sprintf(` labels { key: %q value: "1" }`, key)
		}
		info := &v1.TaskInfo{}
		if err := prototext.Unmarshal([]byte(text+"}"), info); err != nil {
			t.Fatal(err)
		}
		if got := keptOutputOf(Task{Info: info}); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v %s: got %+v, want %+v", c.labels, c.resources, got, c.want)
		}
	}
}
