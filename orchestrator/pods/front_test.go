package pods

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestBookmarksOfPlainWatches checks that Spark's client, which sends an origin, gets no bookmarks, and that others do.
func TestBookmarksOfPlainWatches(t *testing.T) {
	const query = "allowWatchBookmarks=true&labelSelector=a%3Db&watch=true"
	for origin, want := range map[string]string{"": query, "https://leader.mesos:5050": "labelSelector=a%3Db&watch=true"} {
		r := httptest.NewRequest(http.MethodGet, "/kubernetes/api/v1/namespaces/shop/pods?"+query, nil)
		r.Header.Set("Origin", origin)
		_, r = new(Server).Front(httptest.NewRecorder(), r)
		if got := r.URL.RawQuery; got != want {
			t.Errorf("with the origin %q, the query is %s, want %s", origin, got, want)
		}
	}
}

// TestTemporaryRefusals checks that an answer which asks to try again has the only form that Nextflow retries, whether the Server
// or its master writes it.
func TestTemporaryRefusals(t *testing.T) {
	const pod = "/kubernetes/api/v1/namespaces/shop/pods/a"
	byMaster := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "not now", code) }
	}
	byServer := func(w http.ResponseWriter, r *http.Request) { // a Server that does not lead can't check a driver's token
		r.Header.Set("Authorization", "Bearer "+tokenPrefix)
		s := new(Server)
		s.ServeHTTP(w, s.readToken(r))
	}
	for _, c := range []struct {
		path    string
		handler http.HandlerFunc
		status  int
		body    string
	}{
		{pod, byMaster(503), 503, `"message":"not now","reason":"ServiceUnavailable","code":500}`},
		{pod, byMaster(429), 429, `"message":"not now","reason":"TooManyRequests","code":500}`},
		{pod, byMaster(401), 401, "not now"},
		{pod, byServer, 503, `try again in a second","reason":"ServiceUnavailable","code":500}`},
		{pod + "/log", byServer, 503, `"code":503}`},
	} {
		w := httptest.NewRecorder()
		c.handler(new(Server).Front(w, httptest.NewRequest(http.MethodGet, c.path, nil)))
		if body := strings.TrimSpace(w.Body.String()); w.Code != c.status || !strings.HasSuffix(body, c.body) {
			t.Errorf("%s: got %d and %s, want %d and the ending %s", c.path, w.Code, body, c.status, c.body)
		}
	}
}
