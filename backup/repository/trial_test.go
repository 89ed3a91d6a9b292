package repository

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"mezzo/api/errs"
	"mezzo/test/harness/s3"
)

// Backups are multipart uploads, and restores read ranges. A server that lacks either is refused at once.
func TestTryBucketMakesTheCallsOfTheRealWork(t *testing.T) {
	target, err := url.Parse(s3.Fake(t).Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	for what, isMissing := range map[string]func(*http.Request) bool{
		"multipart uploads": func(r *http.Request) bool { return r.URL.Query().Has("uploads") },
		"ranges":            func(r *http.Request) bool { return r.Header.Get("Range") != "" },
		"HEAD":              func(r *http.Request) bool { return r.Method == http.MethodHead },
	} {
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isMissing(r) {
				s3.Refusal(http.StatusNotImplemented, "NotImplemented")(w, r)
			} else {
				httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
			}
		}))
		if err := tryBucket(t.Context(), *bucket("s3://"+s3.Bucket+"/c1", front.URL)); !errors.Is(err, errs.Invalid) {
			t.Errorf("without %s: %v", what, err)
		}
		front.Close()
	}
}
