package export

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/prom"
)

func scrape(projects []api.Project, runs []api.Run) string {
	w := httptest.NewRecorder()
	prom.ServeOnly(w, httptest.NewRequest(http.MethodGet, "/", nil), Metrics(projects, runs))
	return w.Body.String()
}

func TestMetricsAreSharedFairly(t *testing.T) {
	eve := api.Project{Team: "eve", Name: "a"}
	for i := range prom.MaxSeries + 1 {
		eve.Services = append(eve.Services, api.Service{Name: strconv.Itoa(i)})
	}
	text := scrape([]api.Project{eve, {Team: "zoe", Name: "shop", Services: []api.Service{{Name: "web"}}}}, nil)
	if n := strings.Count(text, "\nmezzo_service_replicas_ready{"); n != prom.MaxSeries {
		t.Errorf("got %d series of one name, want %d", n, prom.MaxSeries)
	}
	if !strings.Contains(text, `mezzo_service_replicas_ready{project="shop",service="web",team="zoe"`) {
		t.Error("eve's services push out zoe's")
	}
}

func TestMetrics(t *testing.T) {
	project := api.Project{Team: `a"nn`, Name: "shop", Services: []api.Service{
		{Name: "backup", Mode: "job", State: api.Scheduled, LastSuccess: time.Unix(200, 0), Overdue: &api.OverdueJob{}},
		{Name: "web", State: api.Degraded, Desired: 3, Ready: 2, Restarts: 4, Failing: 1, NotListening: 2},
	}}
	backup := api.Scope{Team: `a"nn`, Project: "shop", Service: "backup"}
	text := scrape([]api.Project{project}, []api.Run{
		{Scope: backup, Number: 4, Outcome: api.Skipped}, {Scope: backup, Number: 3, Outcome: api.GaveUp},
		{Scope: backup, Number: 2, Outcome: api.Succeeded},
	})
	short := strings.NewReplacer(`project="shop",service=`, "", `,team="a\"nn"`, "").Replace(text)
	for _, want := range []string{
		`service_state{"web",state="degraded"} 1`, `service_replicas_ready{"web"} 2`, `service_restarts{"web"} 4`,
		`service_replicas_failing{"web"} 1`, `service_replicas_not_listening{"web"} 2`,
		`job_last_run_failed{"backup"} 1`, `job_last_success_timestamp_seconds{"backup"} 200`, `job_overdue{"backup"} 1`,
	} {
		if !strings.Contains(short, "\nmezzo_"+want+"\n") {
			t.Errorf("%s is missing in\n%s", want, text)
		}
	}
	checkListed(t, text)
}

func TestVolumeMetrics(t *testing.T) {
	last := &api.Snapshot{Snapshot: volumes.Snapshot{Time: time.Unix(300, 0)}}
	w := httptest.NewRecorder()
	prom.ServeOnly(w, httptest.NewRequest(http.MethodGet, "/", nil), VolumeMetrics([]api.Volume{
		{Name: "late", AgentID: "a", UsedBytes: new(int64(5)), OldCopies: []api.OldCopy{{}, {Newer: true}},
			Protection: api.Protection{State: api.Overdue, Last: last, Error: "full"}},
		{Name: "cache", AgentID: "a", Protection: api.Protection{State: api.Off, Policy: &spec.SnapshotPolicy{Off: true}}},
		{Name: "odd", AgentID: "a"},
		{Name: "unplaced"},
	}))
	short := strings.NewReplacer(`project="",`, "", `team="",`, "", "volume=", "").Replace(w.Body.String())
	for _, want := range []string{
		`protection{state="overdue","late"} 1`, `protection{state="off","cache"} 1`, `protection{state="unknown","odd"} 1`,
		`last_snapshot_timestamp_seconds{"late"} 300`, `last_snapshot_timestamp_seconds{"odd"} 0`, `snapshot_failed{"late"} 1`,
		`newer_copies{"late"} 1`, `used_bytes{"late"} 5`,
	} {
		if !strings.Contains(short, "\nmezzo_volume_"+want+"\n") {
			t.Errorf("%s is missing in\n%s", want, short)
		}
	}
	if strings.Contains(short, "unplaced") || strings.Contains(short, `used_bytes{"odd"}`) {
		t.Errorf("a series has an unknown value:\n%s", short)
	}
	checkListed(t, w.Body.String())
}

// checkListed checks that the docs describe each metric of a scrape.
func checkListed(t *testing.T, text string) {
	page, err := os.ReadFile("../../docs/reference/services.md")
	for line := range strings.Lines(text) {
		described, isHelp := strings.CutPrefix(strings.TrimSpace(line), "# HELP ")
		if name, help, _ := strings.Cut(described, " "); isHelp && !strings.Contains(string(page), "| `"+name+"` | "+help+" |") {
			t.Errorf("docs/reference/services.md does not list %s (%v)", described, err)
		}
	}
}
