package resolve

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
	"mezzo/internal/httpcall"
)

// outage is the error of a request that has found no leader.
type outage struct{}

func (outage) Error() string { return "no master answers" }
func (outage) Unwrap() error { return &client.NoLeaderError{} }

// TestAwaitRunOutlastsOutage checks that the wait for a run goes on while the masters restart.
func TestAwaitRunOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := []services.Outcome{services.InProgress, "", services.Succeeded} // "" is the outage
		transport := httpcall.Transport(func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == services.WatchPath {
				return nil, outage{}
			}
			outcome := outcomes[0]
			if outcomes = outcomes[1:]; outcome == "" {
				return nil, outage{}
			}
			body := strings.NewReader(`{"runs":[{"number":1,"outcome":"` + string(outcome) + `"}]}`)
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body), Request: r}, nil
		})
		c := client.New(client.Config{Masters: client.Addresses{"m:1"}, HTTP: &http.Client{Transport: transport}})
		op := &cmdutil.Operator{Client: c.At("m:1"), Progress: t.Logf}
		run, err := AwaitRun(t.Context(), op, services.Scope{Project: "p", Service: "job"}, func(*services.Run) bool { return true })
		if err != nil || run.Outcome != services.Succeeded {
			t.Errorf("got %+v, %v", run, err)
		}
	})
}
