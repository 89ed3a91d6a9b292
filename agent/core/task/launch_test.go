package task

import (
	"testing"
	"time"
)

func TestFailedPullNamesTheImageOnce(t *testing.T) {
	task := New(Config{Description: `command "x" in image "h:5000/ngnix:1"`})
	got := task.failLaunch(time.Time{}, LaunchFailed{Why: "image h:5000/ngnix:1: there is no such image"})[0].(Update).Message
	if want := `Launch of command "x" in image "h:5000/ngnix:1" failed: there is no such image`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
