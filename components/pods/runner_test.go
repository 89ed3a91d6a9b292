package pods

import (
	"context"
	"net/http"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/components/pods/history"
	"mezzo/components/pods/object"
	"mezzo/replog/state"
)

// noLog accepts every transaction, and stores nothing.
type noLog struct{ unusedStore }

// unusedStore renames the interface, whose own name is also that of a method.
type unusedStore interface{ state.Store }

func (noLog) State() *state.State { return nil }
func (noLog) Term() *state.Term   { return nil }
func (noLog) Commit(context.Context, state.Txn) ([]state.Variable, bool, error) {
	return nil, true, nil
}

// TestPodRunsOnce lets a new leader find a pod whose submission may have arrived, and whose job is unknown.
func TestPodRunsOnce(t *testing.T) {
	for _, forgotten := range []bool{false, true} {
		attempted, submissions := time.Now().Add(-time.Minute), 0
		n := openShop(t, func(w http.ResponseWriter, r *http.Request) {
			since, err := time.Parse(time.RFC3339, r.URL.Query().Get("submitted_since"))
			switch {
			case r.Method == http.MethodPost:
				submissions++
				answer(w, http.StatusOK, []byte(`{"state": "waiting"}`))
			case forgotten && err == nil && !since.After(attempted):
				w.WriteHeader(http.StatusConflict)
			default:
				w.WriteHeader(http.StatusNotFound)
			}
		})
		n.term.deps.Ensemble, n.term.store = noLog{}, noLog{}
		r := &runner{namespace: n, own: n.term.jobs(access.Caller{}), names: map[string]string{}}
		n.runner.Store(r)
		pod, err := object.Decode(object.Pod,
			[]byte(`{"metadata": {"name": "p"}, "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}`))
		if err != nil || pod.Check() != nil {
			t.Fatal("the pod is invalid", err)
		}
		n.put(&history.Revision{Object: pod, Launch: history.Launch{Attempted: attempted}})
		if err := r.settle("p"); err != nil {
			t.Fatal(err)
		}
		if reason := n.get(pod.Key()).Object.Status.Reason; forgotten != (submissions == 0) || forgotten != (reason == "Lost") {
			t.Errorf("forgotten is %v, and the pod has %d more submissions and the reason %q", forgotten, submissions, reason)
		}
	}
}
