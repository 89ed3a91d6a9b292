package native

import (
	"context"
	"net/http"
	"testing"
	"time"
)

// NeedPyPI skips the test if this machine can't reach PyPI.
// test/skips.txt allows that skip.
func NeedPyPI(tb testing.TB) {
	tb.Helper()
	skipIfUnreachable(tb, "PyPI", "https://pypi.org/simple/pymesos/")
}

// NeedMavenCentral skips the test if this machine can't reach Maven Central.
func NeedMavenCentral(tb testing.TB) {
	tb.Helper()
	skipIfUnreachable(tb, "Maven Central", "https://repo.maven.apache.org/maven2/org/apache/mesos/mesos/1.11.0/mesos-1.11.0.pom")
}

// skipIfUnreachable skips the test if url does not respond. Any HTTP status counts as a response.
func skipIfUnreachable(tb testing.TB, name, url string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), 30*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, url, nil)
	if err != nil {
		tb.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		tb.Skipf("%s cannot be reached: %v", name, err)
	}
	_ = resp.Body.Close()
}
