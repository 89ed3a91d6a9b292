package prom

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func scrape(t testing.TB, series ...Series) string {
	t.Helper()
	w := httptest.NewRecorder()
	Serve(w, httptest.NewRequest("GET", "/metrics", nil), series)
	if w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// TestFromMesos checks the rules for names. Each metric has the value 2; "+" marks a counter.
func TestFromMesos(t *testing.T) {
	for name, want := range map[string]string{
		"master/cpus_total":                            "master_cpus_capacity 2",
		"slave/mem_revocable_used":                     "agent_mem_revocable_allocated_bytes 2.097152e+06",
		"master/disk_percent":                          "master_disk_ratio 2",
		"containerizer/mesos/disk/project_ids_total":   "containerizer_mesos_disk_project_ids_capacity 2",
		"system/mem_total_bytes":                       "system_mem_total_bytes 2",
		"master/uptime_secs":                           "master_uptime_seconds 2",
		"+master/slave_removals":                       "master_agent_removals_total 2",
		"registrar/state_store_ms":                     "registrar_state_store_seconds 0.002",
		"+registrar/state_store_ms/count":              "registrar_state_store_samples_total 2",
		"registrar/state_store_ms/p9999":               `registrar_state_store_percentile_seconds{percentile="99.99"} 0.002`,
		"+frameworks/a%2Fb/messages_received":          `framework_messages_received_total{principal="a/b"} 2`,
		"+master/frameworks/my+fw%22%0A/F/offers/sent": `master_framework_offers_sent_total{framework="my fw\"\n",framework_id="F"} 2`,

		"master/frameworks/ms/F/tasks/active/task_lost": `master_framework_tasks_active{framework="ms",framework_id="F",state="lost"} 2`,

		"allocator/mesos/quota/roles/a%2Fb/resources/x/y/limit": `allocator_mesos_quota_role_resource_limit{resource="x/y",role="a/b"} 2`,
		"+master/task_lost/source_slave/reason_slave_removed":   `master_task_ends_total{reason="agent_removed",source="agent",state="lost"} 2`,
	} {
		kind := Gauge
		if rest, ok := strings.CutPrefix(name, "+"); ok {
			name, kind = rest, Counter
		}
		s, _ := FromMesos(name, kind, "help", 2)
		if got := scrape(t, s); !strings.Contains(got, " "+kind+"\nmezzo_"+want+"\n") {
			t.Errorf("%s becomes %+v, want %s", name, s, want)
		}
	}
}

// TestBounds lets one tenant cause very many series with long and equal labels.
func TestBounds(t *testing.T) {
	var series []Series
	for i := range 3 * MaxSeries {
		id := strings.Repeat("é", 5000) + fmt.Sprint(i)
		series = append(series, Series{Name: "task", Owner: "eve", Labels: Labels{"id": id}}, Series{Name: "equal"})
	}
	series = append(series, Series{Name: "task", Owner: "zoe", Labels: Labels{"id": "ü"}, Value: 7}) // it sorts last
	got := scrape(t, series...)
	if n := strings.Count(got, "\ntask{"); n != MaxSeries || len(got) > 200*MaxSeries {
		t.Errorf("%d series in %d bytes", n, len(got))
	}
	for _, want := range []string{`task{id="ü"} 7`, "equal 0\n", "mezzo_omitted_series 4001\n", "go_gc_heap_live_bytes "} {
		if !strings.Contains(got, "\n"+want) {
			t.Errorf("%s is missing", want)
		}
	}
}

// FuzzFromMesos checks that no name makes a scrape fail.
func FuzzFromMesos(f *testing.F) {
	for _, s := range []string{"master/cpus", "a/frameworks/%zz/\xff/x", "", "//", "0", "a/roles/r/é", "ms/count", "task_/a/b"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if s, ok := FromMesos(name, Gauge, "help", 1); ok && !strings.Contains(scrape(t, s), "# TYPE "+s.Name+" ") {
			t.Errorf("%q is not served", name)
		}
	})
}
