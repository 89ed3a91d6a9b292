package quota

import (
	"errors"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
)

func TestCheckUnchanged(t *testing.T) {
	none, two := resources.Quantities{{Name: "cpus"}}, resources.Quantities{{Name: "cpus", Amount: 2000}}
	l := NewLedger()
	if err := l.Replace(map[string]Quota{"eng": {Limit: none}}, nil, false); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		expected map[string]Quota
		want     error
	}{
		"nothing expected":      {nil, nil},
		"the same":              {map[string]Quota{"eng": {Limit: none}, "ops": {}}, nil},
		"another limit":         {map[string]Quota{"eng": {Limit: two}}, errs.Conflict},
		"a limit of 0 was set":  {map[string]Quota{"eng": {}}, errs.Conflict},
		"a guarantee is gone":   {map[string]Quota{"eng": {Limit: none, Guarantee: two}}, errs.Conflict},
		"the quota was removed": {map[string]Quota{"ops": {Limit: two}}, errs.Conflict},
	} {
		if err := l.CheckUnchanged(test.expected); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}
