package channel

import (
	"strings"
	"testing"
)

// TestAnswerPlain checks that only browsers are redirected to https://, and only without credentials.
func TestAnswerPlain(t *testing.T) {
	const browser = "Host: h1:5050\r\nAccept: text/html,*/*\r\n"
	for request, want := range map[string]string{
		"GET /tasks?limit=1 HTTP/1.1\r\n" + browser + "\r\n":                          "\r\nLocation: https://h1:5050/tasks?limit=1\r\n",
		"GET /%0d%0aSet-Cookie:x HTTP/1.1\r\n" + browser + "\r\n":                     "\r\nLocation: https://h1:5050/%0d%0aSet-Cookie:x\r\n",
		"GET / HTTP/1.1\r\n" + browser + "Authorization: Basic YTpi\r\n\r\n":          "403 Forbidden",
		"POST / HTTP/1.1\r\n" + browser + "\r\n":                                      "403 Forbidden",
		"GET /state HTTP/1.1\r\nHost: h1:5050\r\nAccept: */*\r\n\r\n":                 "\r\nMezzo-Reason: tls_required\r\n\r\nthis port needs TLS",
		"GET /" + strings.Repeat("x", 1<<20) + " HTTP/1.1\r\n" + browser + "\r\n\r\n": "403 Forbidden",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n":                                            "403 Forbidden",
	} {
		if got := answerPlain(strings.NewReader(request)); !strings.Contains(got, want) {
			t.Errorf("%.60q: got %.200q, want %q", request, got, want)
		}
	}
}
