package probe

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// TestProbes checks that both checks of a task run independently, that statuses carry their latest
// results, that repeated health check failures kill the task, and that the checks resume after an
// agent restart.
func TestProbes(t *testing.T) {
	info := &v1.TaskInfo{
		HealthCheck: &v1.HealthCheck{DelaySeconds: proto.Float64(2), GracePeriodSeconds: proto.Float64(0), ConsecutiveFailures: proto.Uint32(2)},
		Check:       &v1.CheckInfo{Type: v1.CheckInfo_TCP.Enum(), DelaySeconds: proto.Float64(1)},
	}
	p := ForTask(info)
	p.Start(epoch)
	now, news := epoch, []*Update{}
	for range 4 { // the checks alternate: the general check succeeds, then the health check fails
		at, ok := p.NextWake()
		if !ok || !at.After(now) && now != epoch {
			t.Fatalf("next attempt at %v, want one after %v", at, now)
		}
		now = at
		p.Due(now, func(k Kind, a Attempt) {
			news = append(news, p.Result(now, k, a.Number, Outcome{Done: true, OK: k == GeneralCheck, Why: "refused"}))
		})
	}
	if first := news[0]; first == nil || first.Kill || first.Reason != v1.TaskStatus_REASON_TASK_CHECK_STATUS_UPDATED {
		t.Errorf("the first result of the general check: %+v", first)
	}
	if first := news[1]; first == nil || first.Kill || first.Message != "refused" {
		t.Errorf("the first failure: %+v", first)
	}
	if news[2] != nil {
		t.Errorf("an unchanged result was reported: %+v", news[2])
	}
	if last := news[3]; last == nil || !last.Kill || !strings.Contains(last.Message, "2 times in a row") {
		t.Errorf("the last failure: %+v", last)
	}
	s := &v1.TaskStatus{State: v1.TaskState_TASK_RUNNING.Enum()}
	p.Describe(s)
	if s.Healthy == nil || s.GetHealthy() || !s.GetCheckStatus().GetTcp().GetSucceeded() {
		t.Errorf("the newest status: %v", s)
	}

	restored := ForTask(info)
	restored.Restore(s)
	restored.Resume(now)
	if at, ok := restored.NextWake(); !ok || at != now.Add(10*time.Second) {
		t.Errorf("after a restart of the agent, the next attempt is at %v, want it one interval later", at)
	}
	news = nil
	restored.Due(now.Add(time.Minute), func(k Kind, a Attempt) {
		if k == HealthCheck {
			news = append(news, restored.Result(now, k, a.Number, Outcome{OK: true}))
		}
	})
	if len(news) != 1 || news[0] == nil {
		t.Errorf("the task's return to health was not reported")
	}
}
