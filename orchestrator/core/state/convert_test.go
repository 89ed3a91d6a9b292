package state

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"mezzo/api/errs"
)

// TestRecordsOfTheFirstRelease loads the kinds of records that the frozen set of release 0.1.0 lacks.
func TestRecordsOfTheFirstRelease(t *testing.T) {
	records := map[string][]byte{
		"volume/p/web":    []byte(`{"name":"p/web"}`),
		"volume/imported": []byte(`{"name":"imported","unclaimed":true}`),
		"volume/p_data":   []byte(`{"name":"p_data","project":"p"}`),
		"volume/p_own_3":  []byte(`{"name":"p_own_3","project":"p","agent":"away","host":"h3"}`),
		"slot/p/db/1":     []byte(`{"id":1,"number":1,"tasks":[{"id":"t","version":1,"unwritten":true}]}`),
		"slot/p/each/2":   []byte(`{"id":2,"number":2,"agent":"a","tasks":[{"id":"u","version":1}]}`),
	}
	mounts := func(source string) string {
		return `"task":{"mounts":[{"kind":"volume","source":"` + source + `","target":"/data"}]}`
	}
	for name, c := range map[string]struct{ service, spec string }{
		"p/db":       {`"frozen":""`, mounts("p_data")},
		"p/each":     {`"frozen":""`, `"global":true,` + mounts("p_own_{{.Task.Slot}}")},
		"p/big":      {`"frozen":"set aside: too long"`, ""},
		"p/restored": {`"frozen":"the backup lacks it"`, ""},
		"/running":   {`"one_off":{}`, ""},
		"/killed":    {`"one_off":{"killed":"it was killed before it started"}`, ""},
		"/deserted":  {`"one_off":{"killed":"its client has been away for 1m0s"}`, ""},
	} {
		records["service/"+name] = []byte(`{"current":1,` + c.service + `}`)
		records["version/"+name+"/1"] = []byte(`{"number":1,"spec":{` + c.spec + `}}`)
	}
	load := func() (*Store, error) {
		st := New(Config{}, func(*Service) Controller { return nil })
		return st, st.Load(records)
	}
	st, err := load()
	if err != nil {
		t.Fatal(err)
	}
	killer := func(job string) Killer { return st.Service("", job).OneOff.KilledBy }
	for what, c := range map[string]struct{ got, want any }{
		"the kind of host paths":        {st.Volumes["p/web"].Kind, HostPaths},
		"the kind of a volume":          {st.Volumes["p_data"].Kind, Named},
		"its format":                    {st.Volumes["p_data"].Format, volumeFormat},
		"its writers":                   {st.Volumes["p_data"].Writers, []string{"p/db"}},
		"whether it is a machine's":     {st.Volumes["p_data"].Machine, false},
		"the same for a global service": {st.Volumes["p_own_3"].Machine, true},
		"the numbers of its slot":       {st.Tasks["u"].Slot.Numbers, map[string]int{"p_own_{{.Task.Slot}}": 2}},
		"the owner of an import":        {st.Volumes["imported"].Ownership, Foreign},
		"an unknown anonymous volume":   {strings.Count(st.Tasks["t"].UnwrittenVolumes, `"name"`), 1},
		"the quarantine":                {st.Service("p", "big").Quarantine, "too long"},
		"that of a restored service":    {st.Service("p", "restored").Quarantine, ""},
		"the killers of jobs":           {[]Killer{killer("running"), killer("killed"), killer("deserted")}, []Killer{"", ByUser, ByScheduler}},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", what, c.got, c.want)
		}
	}

	records["volume/later"] = []byte(`{"name":"later","format":2}`)
	if _, err := load(); !errors.Is(err, errs.Corrupt) {
		t.Errorf("a volume of a later release: got %v", err)
	}
}
