package services

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"mezzo/access/openid/openidtest"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	servicesclient "mezzo/client"
	"mezzo/client/mesoshttp"
	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// bearer is an http.RoundTripper that adds a token.
type bearer string

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(b))
	return http.DefaultTransport.RoundTrip(r)
}

// TestSignOnIsRenewedByUse checks that the services of a person with single sign-on stop launching tasks when she stays
// away, and continue with the level of her next call.
func TestSignOnIsRenewedByUse(t *testing.T) {
	t.Parallel()
	provider := openidtest.Start(t)
	m := native.StartMaster(t, "127.0.0.1", `{"principal": "vi", "secret": "s", "access": "viewer"}`, "--services_sign_on_lifetime=3secs",
		"--oidc_issuer="+provider.URL, "--oidc_client_id="+openidtest.ClientID, "--oidc_access=dev=framework,guests=viewer")
	signOn := func(group string) *servicesclient.Services {
		resp, err := http.PostForm("http://"+m.Addr+"/login/oidc", url.Values{"id_token": {provider.Token(map[string]any{"groups": group})}})
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var answer struct{ Token string }
		if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
			t.Fatal(resp.Status, err)
		}
		return servicesAt(m.Addr, &http.Client{Transport: bearer(answer.Token)})
	}
	await := func(c *servicesclient.Services, what, reason string) {
		t.Helper()
		testenv.Until(t, what, func() bool {
			status, err := c.Status(t.Context(), api.Scope{Principal: api.Everyone})
			if err != nil {
				t.Fatal(err)
			}
			blocked := status.Projects[0].Blocked
			return blocked == reason || reason != "" && strings.Contains(blocked, reason)
		})
	}
	viewer := servicesAt(m.Addr, mesoshttp.NewHTTP(nil, &v1.Credential{Principal: new("vi"), Secret: new("s")}))
	testenv.Until(t, "her project is accepted", func() bool {
		project := spec.Project{Name: "p", Services: []spec.Service{script("s", "x", "")}}
		_, err := signOn("dev").Submit(t.Context(), &api.Submission{Project: project})
		return err == nil
	})
	await(viewer, "her sign-on ends, although others read her services", "single sign-on of ann@example.org")
	await(signOn("dev"), "her next call renews it", "")
	await(signOn("guests"), "her new level applies", "its access level is viewer")
}

// TestOpenCluster checks that tasks get their secrets from masters that have no key for a vault.
func TestOpenCluster(t *testing.T) {
	t.Parallel()
	c := native.Start(t, "--insecure")
	anybody := servicesAt(c.Master, mesoshttp.NewHTTP(nil, nil))
	job := script("job", c.Image, `test "$A,$EMPTY,$(cat /key)" = one,,two; exit`)
	job.Job, job.Task.NetworkMode = &spec.Job{}, spec.HostNetwork
	job.Task.Env = []spec.Variable{{Name: "A", Secret: &spec.Secret{Value: []byte("one")}}, {Name: "EMPTY", Secret: &spec.Secret{}}}
	job.Task.SecretFiles = []spec.SecretFile{{Target: "/key", Secret: spec.Secret{Value: []byte("two")}}}
	plan, err := anybody.Submit(t.Context(), &api.Submission{Project: spec.Project{Name: "p", Services: []spec.Service{job}}})
	if err != nil || !strings.Contains(strings.Join(plan.Warnings, ""), "unencrypted") {
		t.Fatalf("got %+v, %v; want a warning", plan, err)
	}
	var runs *api.Runs
	testenv.Until(t, "the job has run", func() bool {
		runs, err = anybody.Runs(t.Context(), api.Scope{Principal: api.Anonymous})
		return err == nil && len(runs.Runs) > 0 && runs.Runs[0].Outcome != api.InProgress
	})
	if runs.Runs[0].Outcome != api.Succeeded {
		t.Errorf("got %+v", runs.Runs[0])
	}
}
