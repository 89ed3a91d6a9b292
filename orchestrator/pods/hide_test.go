package pods

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/replog/state"
)

func (openMaster) IsCurrent() bool { return true }

func podWithPassword() *history.Revision {
	pod := &object.Object{Kind: object.Pod, Metadata: object.Meta{Name: "p", Annotations: map[string]string{appliedAnnotation: "canary"}}}
	pod.Spec.Containers = []object.Container{{Name: "c", Env: []object.Variable{{Name: "PASSWORD", Value: "canary"}}}}
	return &history.Revision{Object: pod}
}

func TestViewerSeesNoValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := openShop(t, nil)
		n.put(podWithPassword())
		for _, path := range []string{"pods/p", "pods", "pods?watch=1&timeoutSeconds=1", "pods?watch=1&timeoutSeconds=1&resourceVersion=1"} {
			for _, accept := range []string{jsonType, "application/json;as=Table;v=v1;g=meta.k8s.io"} {
				for level, sees := range map[access.Level]bool{access.Viewer: false, access.Admin: true} {
					r := newRequest(guard.ActingAs(t.Context(), access.Caller{Principal: "eye", Level: level}), http.MethodGet, path, "")
					r.Header.Set("Accept", accept)
					w := httptest.NewRecorder()
					n.serve(w, r)
					if got := w.Body.String(); !strings.Contains(got, "PASSWORD") || strings.Contains(got, "canary") != sees {
						t.Errorf("%s reads %s as %s: %s", level, path, accept, got)
					}
				}
			}
		}
	})
}

func TestPodsAreEncryptedAfterTheUpgrade(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		n := openShop(t, nil)
		n.term.deps.SealKey = authority.SealKey{1}
		n.term.isCurrent = func() bool { return upgraded }
		pod, name := podWithPassword(), n.prefix+"2"
		pod.Number = 2
		value, err := n.seal(name, pod)
		if err != nil || bytes.Contains(value, []byte("canary")) == upgraded {
			t.Errorf("upgraded: %t; the log has %q, %v", upgraded, value, err)
		}
		if err := n.load([]state.Variable{state.Restore(name, 1, value)}); err != nil {
			t.Fatal(err)
		}
		if got := n.get(pod.Object.Key()); got == nil || !bytes.Contains(got.Text, []byte("canary")) {
			t.Errorf("the next leader has %v", got)
		}
	}
}
