package pods

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
)

// shop is a namespace whose master accepts every job. It has the claims a and b, and the claim alias for the storage of a.
type shop struct {
	*namespace
	t *testing.T
}

func openShopWithClaims(t *testing.T) shop {
	s := shop{openShop(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, []byte("{}")) }), t}
	s.term.deps.Ensemble, s.term.store = noLog{}, noLog{}
	s.runner.Store(&runner{namespace: s.namespace, due: map[string]bool{}})
	for name, share := range map[string]string{"a": "shared:/a", "alias": "shared:/a", "b": "nfs:h:/b"} {
		s.must(201, "", "POST persistentvolumeclaims", claimText(name, share))
	}
	return s
}

func claimText(name, share string) string {
	return fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"volumeName": %q}}`, name, share)
}

// must sends a request such as "GET pods", with a driver's token unless that is empty, and returns the answer.
func (s shop) must(status int, token, request, body string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	w, r := httptest.NewRecorder(), newRequest(s.t.Context(), method, path, body)
	if token != "" {
		r.Header.Set("Authorization", "bearer "+token) // as Python's client spells it in a pod
	}
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", object.MergePatch)
	}
	s.serve(w, r)
	if w.Code != status {
		s.t.Errorf("%s %s: got %d, want %d: %s", request, body, w.Code, status, w.Body)
	}
	return w.Body.String()
}

// podText returns a pod with mounts such as "a a/dir b:ro": each has a claim, a subpath and a mode. It reads the config map conf.
func podText(name, mounts string) string {
	volumes, list := `{"name": "conf", "configMap": {"name": "conf"}}`, `{"name": "conf", "mountPath": "/conf"}`
	for i, m := range strings.Fields(mounts) {
		m, readOnly := strings.CutSuffix(m, ":ro")
		claim, subpath, _ := strings.Cut(m, "/")
		volumes += fmt.Sprintf(`, {"name": "v%d", "persistentVolumeClaim": {"claimName": %q}}`, i, claim)
		list += fmt.Sprintf(`, {"name": "v%d", "mountPath": "/%[1]d", "subPath": %q, "readOnly": %v}`, i, subpath, readOnly)
	}
	return fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"restartPolicy": "Never", "serviceAccountName": "driver", "volumes": [%s],
		"containers": [{"name": "c", "image": "i", "volumeMounts": [%s]}]}}`, name, volumes, list)
}

// startDriver creates a pod as a member, and returns its token.
func (s shop) startDriver(name, mounts string) (token string) {
	s.must(201, "", "POST pods", podText(name, mounts))
	pod := s.get(object.Key{Kind: object.Pod, Name: name}).Edit()
	token, pod.Launch.TokenHash = newToken(pod.Object)
	s.put(pod)
	return token
}

// The expected values follow "A driver's token" in docs/guides/pods.md.
func TestTokenPassesOnOnlyItsMounts(t *testing.T) {
	for _, c := range []struct{ driver, allowed, refused string }{
		{"", "", "a a:ro"},
		{"a", "a a:ro a/x alias/x/y", "b b:ro"},
		{"a:ro", "a:ro a/x:ro", "a a/x alias"},
		{"a/x", "a/x a/x:ro a/./x/", "a a:ro a/. a/x/.. a/xy a/x/link a/y b/x"},
		{"a/x:ro b/x", "a/x:ro b/x", "a/x"},
		{"a:ro a/x", "a/x a/y:ro", "a a/y a/x/link"},
		{"a/x a/x/link a/xy", "a/x a/xy", "a/x/link"},
	} {
		s := openShopWithClaims(t)
		token := s.startDriver("driver", c.driver)
		s.must(201, token, "POST pods", podText("child", c.allowed))
		for m := range strings.FieldsSeq(c.refused) {
			s.must(403, token, "POST pods", podText("thief", c.allowed+" "+m))
		}
		child := s.get(object.Key{Kind: object.Pod, Name: "child"}).Edit()
		if _, _, err := s.prepare(child); err != nil || child.Launch.TokenHash != nil {
			t.Errorf("the driver's pod gets a token, or no job: %v", err)
		}
	}
}

// TestTokenKeepsItsStorage checks that a token follows the storage that its pod mounts, and not the name of a claim.
func TestTokenKeepsItsStorage(t *testing.T) {
	s := openShopWithClaims(t)
	token := s.startDriver("driver", "a")
	s.must(403, token, "POST persistentvolumeclaims", claimText("own", "shared:/a"))
	s.must(403, token, "PATCH persistentvolumeclaims/b", `{"metadata": {"labels": {"a": "b"}}}`)
	s.must(403, token, "DELETE persistentvolumeclaims/b", "")
	s.must(403, token, "DELETE persistentvolumeclaims", "")
	s.must(200, token, "DELETE persistentvolumeclaims?labelSelector=spark-app", "") // Spark does this at its end
	s.must(422, "", "PATCH persistentvolumeclaims/a", `{"spec": {"volumeName": "nfs:h:/b"}}`)
	s.must(200, "", "DELETE persistentvolumeclaims/a", "")
	s.must(422, token, "POST pods", podText("child", "a"))
	s.must(422, "", "POST persistentvolumeclaims", claimText("a", ""))
	s.must(201, "", "POST persistentvolumeclaims", claimText("a", "nfs:h:/b"))
	s.must(403, token, "POST pods", podText("child", "a"))
	s.must(201, token, "POST pods", podText("child", "alias"))
}

// TestTokenPlantsNoCode checks that a token can't reach other storage through the config map of another pod.
func TestTokenPlantsNoCode(t *testing.T) {
	s := openShopWithClaims(t)
	own, other := s.startDriver("own", "a"), s.startDriver("other", "")
	const create = "POST pods?dryRun=All"
	s.must(201, "", "POST configmaps", `{"metadata": {"name": "conf"}, "data": {"run": "0"}}`)
	s.must(200, other, "PATCH configmaps/conf", `{"metadata": {"labels": {"a": "b"}}}`)
	s.must(201, "", "POST pods", podText("waiting", "b"))

	s.must(200, own, "PATCH configmaps/conf", `{"data": {"run": "1"}}`)
	s.must(201, own, create, podText("p", "a"))
	s.must(201, "", create, podText("p", ""))
	s.must(422, "", create, podText("p", "b"))
	if _, _, err := s.prepare(s.get(object.Key{Kind: object.Pod, Name: "waiting"}).Edit()); err == nil {
		t.Error("a pod that was created earlier gets the driver's data")
	}

	s.must(200, other, "PATCH configmaps/conf", `{"binaryData": {"more": "AA=="}}`)
	s.must(200, own, "PATCH configmaps/conf", `{"data": {"run": "2"}}`)
	s.must(422, own, create, podText("p", "a"))
	s.must(422, "", create, podText("p", "a"))

	s.must(200, other, "DELETE configmaps/conf", "")
	s.must(201, other, "POST configmaps", `{"metadata": {"name": "conf"}}`)
	s.must(422, own, create, podText("p", "a"))
}

// TestClaimUnderNextLeader checks that a new leader has the same pod, and that the stored pod ends with the mount that
// each reader removes.
func TestClaimUnderNextLeader(t *testing.T) {
	s := openShopWithClaims(t)
	s.must(201, "", "POST pods", podText("p", "a"))
	pod := s.get(object.Key{Kind: object.Pod, Name: "p"})
	load := func(stored string) *history.Revision {
		r := &history.Revision{}
		if err := json.Unmarshal([]byte(stored), r); err != nil {
			t.Fatal(err)
		}
		return history.New(0, []*history.Revision{r}).Get(pod.Object.Key())
	}
	if got := load(string(pod.Stored())); string(object.Encode(got)) != string(object.Encode(pod)) {
		t.Errorf("got %s, want %s", object.Encode(got), object.Encode(pod))
	}
	var stored history.Revision
	if err := json.Unmarshal(pod.Stored(), &stored); err != nil {
		t.Fatal(err)
	}
	if got, own := stored.Object.Spec.Containers[0].Mounts, pod.Object.Spec.Containers[0].Mounts; len(got) != len(own)+1 {
		t.Errorf("the log has the mounts %v, want one more than %v", got, own)
	}
}

func TestEventsAndStatus(t *testing.T) {
	s := openShopWithClaims(t)
	s.must(201, "", "POST pods", podText("p", ""))
	for request, want := range map[string]string{
		"GET pods/p/status": `"phase":"Pending"`,
		"GET events?fieldSelector=involvedObject.name%3Dp":        `"items":[]`,
		"GET events?watch=1&timeoutSeconds=1&sendInitialEvents=1": `"kind":"Event"`,
	} {
		if got := s.must(200, "", request, ""); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s: %s", request, want, got)
		}
	}
	for _, request := range []string{"POST events", "DELETE events", "PUT pods/p/status", "DELETE pods/p/status"} {
		s.must(405, "", request, "{}")
	}
}

// TestConfigMapWithoutAuthor checks that a config map without an author does not count as a member's. A driver may have written it.
func TestConfigMapWithoutAuthor(t *testing.T) {
	s := openShopWithClaims(t)
	s.must(201, "", "POST configmaps", `{"metadata": {"name": "conf"}}`)
	s.must(201, "", "POST pods?dryRun=All", podText("p", "a"))
	old := s.get(object.Key{Kind: object.ConfigMap, Name: "conf"}).Edit()
	old.Launch = history.Launch{}
	s.put(old)
	s.must(422, "", "POST pods?dryRun=All", podText("p", "a"))
	s.must(201, "", "POST pods?dryRun=All", podText("p", ""))
}
