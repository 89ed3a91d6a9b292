package httpapi

// These tests scrape a replica whose task is a handler of the test, which may be hostile.

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/scrape"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/web"
)

const scrapeOfWeb = web.MetricsPath + "?team=shop&project=app&service=web&replica=1"

// scrapedServer returns a Server whose only replica has these further labels, and is served by app.
func scrapedServer(t *testing.T, labels map[string]string, app *httptest.Server) *Server {
	info := &v1.TaskInfo{Labels: &v1.Labels{}}
	all := map[string]string{"mezzo.slot": "1", "prometheus.io/port": "9100"}
	maps.Copy(all, labels)
	for key, value := range all {
		info.Labels.Labels = append(info.Labels.Labels, &v1.Label{Key: &key, Value: &value})
	}
	s := newTestServer(t)
	s.ServiceTasks = func(context.Context, string, string, string) ([]core.Task, error) {
		return []core.Task{{Info: info, State: task.Running, PID: 7}}, nil
	}
	s.DialTask = func(core.Task) scrape.Dial {
		return func(_ context.Context, port string) (net.Conn, error) {
			if port != "9100" {
				t.Errorf("a scrape connects to port %s", port)
			}
			if app == nil { // a task that never reads
				near, _ := net.Pipe()
				return near, nil
			}
			return net.Dial("tcp", app.Listener.Addr().String())
		}
	}
	return s
}

func TestScrapeTellsTheTaskNothing(t *testing.T) {
	seen := make(chan *http.Request, 1)
	app := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen <- r
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Set-Cookie", "session=1")
		io.WriteString(w, "<script></script>")
	}))
	defer app.Close()
	s := scrapedServer(t, map[string]string{"prometheus.io/scheme": "https", "prometheus.io/path": "//other:1/m?format=text"}, app)
	r, w := httptest.NewRequest("GET", scrapeOfWeb+"&path=/private&port=22", nil), httptest.NewRecorder()
	r.SetBasicAuth("prometheus", "secret")
	r.Header.Set("Cookie", "session=secret")
	r.Header.Set("Accept", "text/plain")
	s.ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	got := <-seen
	names := slices.Sorted(maps.Keys(got.Header))
	if got.RequestURI != "//other:1/m?format=text" || !slices.Equal(names, []string{"Accept", "Connection", "User-Agent", "Via"}) {
		t.Errorf("the task got %s with %v", got.RequestURI, got.Header)
	}
	h := w.Header()
	if !strings.HasPrefix(h.Get("Content-Type"), "text/plain") || h.Get("Set-Cookie") != "" || h.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("the scraper got %v", h)
	}
}

func TestScrapeOfMisbehavingTask(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/metrics":
			w.Header().Set("Content-Type", "application/openmetrics-text; version=1.0.0")
		case "/redirect":
			http.Redirect(w, r, "/private", http.StatusFound)
		case "/failure":
			http.Error(w, "private", http.StatusInternalServerError)
		case "/large":
			w.Header().Set("Content-Length", "99999999")
		case "/endless":
			for line := []byte(strings.Repeat("a 1\n", 10_000)); r.Context().Err() == nil; {
				w.Write(line)
			}
		default:
			t.Errorf("a scrape asks for %s", r.URL)
		}
	}))
	defer app.Close()
	for _, tc := range []struct {
		method, label, value string
		status               int
		text                 string // in the type or the body
	}{
		{"GET", "path", "metrics", 200, "application/openmetrics-text; version=1.0.0"},
		{"POST", "path", "/metrics", 405, "expecting GET"},
		{"GET", "path", "/redirect", 503, "redirect"},
		{"GET", "path", "/failure", 503, "status 500"},
		{"GET", "path", "/large", 503, "16 MiB"},
		{"GET", "path", "/a HTTP/1.1\r\n\r\nPOST /b", 400, "prometheus.io/path"},
		{"GET", "port", "80@other", 400, "prometheus.io/port"},
		{"GET", "scheme", "file", 400, "http or https"},
		{"GET", "scheme", "https", 503, "prometheus.io/scheme"},
		{"GET", "scrape", "false", 404, "without the label"},
	} {
		w := httptest.NewRecorder()
		scrapedServer(t, map[string]string{"prometheus.io/" + tc.label: tc.value}, app).ServeHTTP(w, httptest.NewRequest(tc.method, scrapeOfWeb, nil))
		text := w.Header().Get("Content-Type") + w.Body.String()
		if w.Code != tc.status || !strings.Contains(text, tc.text) || strings.Contains(text, "private") {
			t.Errorf("%+v: %d %s", tc, w.Code, text)
		}
	}

	agent := httptest.NewServer(scrapedServer(t, map[string]string{"prometheus.io/path": "/endless"}, app))
	defer agent.Close()
	resp, err := agent.Client().Get(agent.URL + scrapeOfWeb)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, io.LimitReader(resp.Body, 2*scrape.MaxBytes)); err == nil || n > scrape.MaxBytes {
		t.Errorf("an endless answer ends after %d bytes with %v; want a broken connection", n, err)
	}
}

func TestScrapesOfHungTaskAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := scrapedServer(t, nil, nil)
		for range 2 { // the second round shows that the first has freed its places
			codes := make(chan int)
			for range scrapeLimit.Each + 1 {
				go func() {
					w := httptest.NewRecorder()
					s.ServeHTTP(w, httptest.NewRequest("GET", scrapeOfWeb, nil))
					codes <- w.Code
				}()
			}
			want := http.StatusTooManyRequests // at once, and the others after the timeout
			for range scrapeLimit.Each + 1 {
				if got := <-codes; got != want {
					t.Errorf("got %d, want %d", got, want)
				}
				want = http.StatusServiceUnavailable
			}
		}
	})
}
