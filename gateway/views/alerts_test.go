package views

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/webhooks"
)

// TestAlerts checks the verdicts, and that none quotes a message that can have the output of a task.
func TestAlerts(t *testing.T) {
	const output = "PASSWORD=1"
	outage := &services.Outage{Cause: "its machine h1 does not answer", Next: "recover"}
	loop := &services.CrashLoop{Cause: "it exited", Next: "roll back"}
	run := &services.FailedRun{Number: 4, Cause: "it exited"}
	project := services.Project{
		Name: "shop",
		FailedRelease: &services.Release{
			Number: 3, User: "ann",
			Failure: &services.ReleaseFailure{
				Time: time.Now(), Service: "web", Cause: output, Brief: "it exited", WentBackTo: 2, Next: "fix",
			},
		},
		Services: []services.Service{
			{Name: "db", State: services.IsDown, Desired: 1, Message: output, Detail: output, Outage: outage},
			{Name: "web", State: services.Degraded, Desired: 2, Ready: 1},
			{Name: "loop", State: services.Failing, Desired: 1, Ready: 1, Failing: 1},
			{Name: "limps", State: services.Failing, Desired: 3, Ready: 2, Failing: 1, Release: 2, CrashLoop: loop},
			{Name: "old", State: services.Stopped},
			{Name: "backup", Mode: "job", State: services.Scheduled, LastOutcome: services.GaveUp, Message: output, FailedRun: run},
			{Name: "mail", Mode: "job", State: services.Scheduled, LastOutcome: services.Succeeded, FailedRun: run},
			{Name: "etl", Mode: "job", NextRun: time.Now(), Message: output, Overdue: &services.OverdueJob{Cause: "it hangs", Next: "kill"}},
			{Name: "sync", Mode: "job", NextRun: time.Now()},
		},
	}
	volume := services.Volume{Name: "data", Protection: services.Protection{State: services.Overdue, Message: output, Error: output}}
	array := services.OneOff{Name: "frames", Message: output, Array: services.ArrayStatus{Count: 1000, FailedCount: 1000}}
	var got []string
	for _, a := range Alerts(time.Now(), []services.Project{project}, []services.Volume{volume}, services.FailedJobs{Count: 10, Latest: array}) {
		if a.Topic == webhooks.CrashLoop && a.Verdict == webhooks.Unknown {
			continue
		}
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", []string{"bad", "good", "unknown"}[a.Verdict], a.Title, a.Cause, a.Next))
	}
	want := []string{
		"bad|shop/db is down|its machine h1 does not answer|recover",
		"good|shop/web is up again||",
		"bad|Release 3 of shop by ann has failed, and the project was rolled back to release 2|web: it exited|fix",
		"unknown|||",
		"good|shop/limps is up again||",
		"bad|shop/limps keeps crashing in release 2|it exited|roll back",
		"good|shop/old is no longer meant to run||",
		"good|shop/old has stopped crashing||",
		"bad|Run 4 of shop/backup has failed|it exited|run `mezzo logs shop/backup`",
		"good|Run 4 of shop/mail has failed|it exited|run `mezzo logs shop/mail`",
		"bad|shop/etl is overdue|no run has succeeded for two of its periods; it hangs|kill",
		"good|shop/sync is no longer overdue||",
		"bad|The snapshots of data are overdue|it has no good snapshot|run `mezzo volumes`",
		"good|10 jobs have failed, last frames|1000 of its 1000 elements did not succeed|run `mezzo queue history --failed`",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
}

// TestAlertOfReturnEnds checks that a release that has gone back is an alert for a day, by the caller's clock.
func TestAlertOfReturnEnds(t *testing.T) {
	failed := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	projects := []services.Project{{
		Name: "shop", Services: []services.Service{{Name: "web"}},
		FailedRelease: &services.Release{Number: 2, Failure: &services.ReleaseFailure{Time: failed, Service: "web", WentBackTo: 1}},
	}}
	isRelease := func(a webhooks.Alert) bool { return a.Topic == webhooks.Release }
	for age, want := range map[time.Duration]bool{23 * time.Hour: true, 25 * time.Hour: false} {
		if got := slices.ContainsFunc(Alerts(failed.Add(age), projects, nil, services.FailedJobs{}), isRelease); got != want {
			t.Errorf("after %v: the release is an alert: %v, want %v", age, got, want)
		}
	}
}
