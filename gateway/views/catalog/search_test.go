package catalog

import (
	"errors"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/master/core"
	"mezzo/master/policy"
)

// TestSearchForJobs checks that an array's hit replaces those of its elements, and that an exact match comes first.
func TestSearchForJobs(t *testing.T) {
	c := newCluster(1)
	info := c.framework("services-ann").Info
	info.Name, info.Principal = new(services.FrameworkName), new(teams.Principal("ann"))
	for _, id := range []string{"render-1.0", "render-1.1"} {
		task := c.launch("services-ann", "render", id, 0)
		task.Info.Labels = &v1.Labels{Labels: []*v1.Label{
			{Key: new(labels.OneOff), Value: new("true")}, {Key: new(labels.Array), Value: new("render-1")},
		}}
		c.end(task, finished, 0, "")
	}
	c.pass(time.Second)
	search := func(word string, jobs ...services.OneOff) (rows []string) {
		for _, hit := range c.Search(admin(), &Query{Words: []string{word}}, ExternalState{}, jobs...).Hits {
			rows = append(rows, strings.Join([]string{string(hit.Kind), hit.ID, hit.State, hit.Detail}, " "))
		}
		return rows
	}
	array := services.OneOff{
		ID: "render-1", Name: "render", Team: "ann", State: "failed", Ended: c.clock,
		Array: services.ArrayStatus{Count: 3, Succeeded: 2, FailedCount: 1},
	}
	later := services.OneOff{ID: "render-12", Name: "render", Team: "ann", State: "waiting"}
	equal(t, "an array's ID", search("render-1", later, array),
		[]string{"job render-1 failed ann · array of 3: 2 succeeded, 1 failed", "job render-12 waiting ann"})
	element := services.OneOff{ID: "render-1.2", Name: "render", Team: "ann", State: "failed", Ended: c.clock, ExitCode: new(3)}
	equal(t, "an element", search("render.2", element), []string{"job render-1.2 failed ann · exit code 3"})
}

func TestRolesAsTeams(t *testing.T) {
	c := newCluster(1)
	c.pass(time.Second)
	names := func(q *Query) (all []string) {
		for _, r := range must(c.Roles(admin(), q)).Items {
			all = append(all, r.Name)
		}
		return all
	}
	equal(t, "Mesos's roles", names(&Query{}), "[*]")
	equal(t, "the teams", names(&Query{Teams: true}), "[default]")
	equal(t, "the search for a team", len(c.Search(admin(), &Query{Words: []string{"defau"}}, ExternalState{}).Hits), 1)
	c.launch("eng/web", "n", "t", 0)
	c.pass(time.Second)
	equal(t, "with a framework", names(&Query{Teams: true}), "[* default eng/web]")
	for name, unused := range map[string]bool{"default": false, "eng/web": false, "eng": false, "en": true, "defaults": true} {
		equal(t, name+" is unused", must(c.Role(admin(), &Query{ID: name})).Unused, unused)
	}
}

func TestQuotaPlan(t *testing.T) {
	c := newCluster(1)
	cpus := func(n string) resources.Quantities { return must(resources.ParseQuantities("cpus:" + n)) }
	c.state.Capacity, c.state.Consumed = cpus("4"), map[string]resources.Quantities{"eng": cpus("2")}
	c.state.Quotas = []core.QuotaView{{RoleQuota: policy.RoleQuota{Role: "ops", Quota: quota.Quota{Guarantee: cpus("3")}}}}
	c.pass(time.Second)
	for _, test := range []struct {
		guarantees, limits string
		want               api.QuotaPlan
	}{
		{"cpus:1", "mem:1;cpus:2", api.QuotaPlan{}},
		{"", "cpus:0", api.QuotaPlan{Refusal: `role "eng" consumes 2 cpus, above the limit of 0`, NeedsForce: true}},
		{"cpus:2", "", api.QuotaPlan{Refusal: "all guarantees together would be 5 cpus, the agents have 4", NeedsForce: true}},
		{"cpus:3", "cpus:2", api.QuotaPlan{Refusal: `role "eng" and those below it are guaranteed 3 cpus, above its limit of 2`}},
	} {
		got := must(c.QuotaPlan(admin(), &Query{ID: "eng", Guarantees: test.guarantees, Limits: test.limits}))
		equal(t, test.guarantees+" to "+test.limits, got, test.want)
	}
	for _, limits := range []string{"cpus", "cpus:-1", ":1", "cpus:1;cpus:2"} {
		if _, err := c.QuotaPlan(admin(), &Query{ID: "eng", Limits: limits}); !errors.Is(err, errs.Invalid) {
			t.Errorf("the limits %q: %v", limits, err)
		}
	}
	if _, err := c.QuotaPlan(tenant("eng"), &Query{ID: "eng"}); !errors.Is(err, errs.Forbidden) {
		t.Errorf("a tenant's plan: %v", err)
	}
}
