package driver

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
)

// errorsOnly is a Scheduler that passes on its error.
type errorsOnly struct {
	Scheduler
	message chan string
}

func (s errorsOnly) Error(message string) error {
	s.message <- message
	return nil
}

// TestLoginFromEnv checks which login reaches the master, or which error reaches the framework. The fake master refuses
// each SUBSCRIBE with a message that repeats the login.
func TestLoginFromEnv(t *testing.T) {
	master := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			principal, secret, _ := r.BasicAuth()
			http.Error(w, "got <"+principal+":"+secret+">", http.StatusBadRequest)
		}
	}))
	defer master.Close()
	file := func(content string) string {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	own := &v1.Credential{Principal: new("own"), Secret: new("its")}
	for _, tt := range []struct {
		name, principal, path string
		own                   *v1.Credential
		want                  string
	}{
		{name: "no login", want: "got <:>"},
		{name: "a line", principal: "hadoop", path: file("right one\n"), want: "got <hadoop:right one>"},
		{name: "no newline", principal: "hadoop", path: file("right"), want: "got <hadoop:right>"},
		{name: "the framework's own login wins", principal: "hadoop", path: "/missing", own: own, want: "got <own:its>"},
		{name: "no file", principal: "hadoop", want: "set both"},
		{name: "no principal", path: file("hidden"), want: "set both"},
		{name: "the secret instead of its file", principal: "hadoop", path: "hidden", want: "no such file"},
		{name: "empty", principal: "hadoop", path: file("\n"), want: "it is empty"},
		{name: "two lines", principal: "hadoop", path: file("hidden\nhidden\n"), want: "several lines"},
		{name: "endless", principal: "hadoop", path: "/dev/zero", want: "more than 4096 bytes"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv(principalVariable, tt.principal)
			t.Setenv(secretFileVariable, tt.path)
			framework := errorsOnly{message: make(chan string, 1)}
			d := NewSchedulerDriver(SchedulerConfig{
				Master: master.Listener.Addr().String(), Framework: &v1.FrameworkInfo{Name: new("f")}, Credential: tt.own,
				Log: slog.New(slog.DiscardHandler),
			}, framework)
			d.Start()
			defer d.Abort()
			if got := <-framework.message; !strings.Contains(got, tt.want) || strings.Contains(got, "hidden") {
				t.Errorf("the framework's error is %q, want %q and no secret", got, tt.want)
			}
		})
	}
}
