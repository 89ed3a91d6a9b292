package hostile

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/test/harness/native"
)

// TestFetcherIsAnonymous checks that the fetcher, which downloads a task's URIs, is an anonymous
// caller of the cluster's API. `mezzo local` trusts the machine's root user and the fetcher runs as
// root, so a task could otherwise read the API by fetching its URL, directly or through a redirect.
func TestFetcherIsAnonymous(t *testing.T) {
	c := native.Start(t)
	redirect := httptest.NewServer(http.RedirectHandler("http://"+c.Agents[0]+"/state", http.StatusFound))
	defer redirect.Close()
	for _, uri := range []string{"http://" + c.Master + "/login", "http://" + c.Master + "/state", redirect.URL + "/state"} {
		out, err := c.Command(t.Context(), "run", "--image="+c.Image, "--uri="+uri, "--", "true").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "401") {
			t.Errorf("fetching %s: %v, %s; want a failure with status 401", uri, err, out)
		}
	}
}
