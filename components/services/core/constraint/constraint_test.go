package constraint

import (
	"testing"

	"mezzo/api/services/spec"
)

func TestConstraints(t *testing.T) {
	a := &Agent{Host: "web12", Attributes: map[string]string{"disk": "ssd"}}
	for c, want := range map[spec.Constraint]bool{
		{Field: "disk", Operator: spec.Equal, Value: "ssd"}:                true,
		{Field: "disk", Operator: spec.NotEqual, Value: "ssd"}:             false,
		{Field: "gpu", Operator: spec.Equal, Value: ""}:                    false,
		{Field: "gpu", Operator: spec.NotEqual, Value: "x"}:                true,
		{Field: spec.FieldZone, Operator: spec.Like, Value: ".*"}:          false,
		{Field: spec.FieldHostname, Operator: spec.Like, Value: "db|web1"}: false,
		{Field: spec.FieldHostname, Operator: spec.Unlike, Value: "web.*"}: false,
	} {
		if unmet := Of(&spec.Placement{Constraints: []spec.Constraint{c}}).Unmet(a); (unmet == "") != want {
			t.Errorf("%v: got %q, want met: %t", c, unmet, want)
		}
	}
}
