package services

import (
	"crypto/tls"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mezzo/access/openid/openidtest"
	"mezzo/access/site"
	"mezzo/access/site/sitetest"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestSiteLoginsStayInTheirTeam attacks the team default with the logins that the cluster does not check itself: those of
// single sign-on, and of the site's certificates. Both attackers are members of the team other.
func TestSiteLoginsStayInTheirTeam(t *testing.T) {
	t.Parallel()
	provider, authority := openidtest.Start(t), sitetest.New(t)
	c := startWithSite(t, authority.File, "--oidc_issuer="+provider.URL, "--oidc_client_id="+openidtest.ClientID, "--oidc_access=dev=member")
	c.ci = c.add("ci", "in the team default")
	c.ci.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	c.ci.Typing("opensesame").Must(t, "secret", "put", "key")
	task := c.ci.Must(t, "run", "-d", "--wait=1h", "--name=victim", "-v", "vault:/v", "upload://box", "sleep", "1000")
	defer c.root.Must(t, "kill", "--grace=0s", task) // the agent's containerd ends only if no task is left
	shop := c.file("shop", "web: secrets: [key]")
	c.root.Must(t, "team", "join", "default", "ann@example.org")
	c.root.Must(t, "acl", "allow", "*", "use_host", "network") // the task is on it; see package native
	c.root.Must(t, "team", "add", "other", "eve@example.org")
	c.root.Must(t, "user", "add", "mal", "--certificate", "--team=other")

	trust := "--ca_cert=" + filepath.Join(c.Dir, "w/master/identity/authority.crt")
	signOn := func(claims map[string]any) (u native.User, err error) {
		u = native.NewUser(t, c.Master)
		_, err = u.Typing(provider.Token(claims)).Output(t, "login", trust, "--id_token=/dev/stdin")
		return u, err
	}
	certify := func(name string) (u native.User, err error) {
		u, files := native.NewUser(t, c.Master), authority.Issue("", name)
		_, err = u.Output(t, "login", trust, "--cert="+files.Certificate, "--key="+files.Key)
		return u, err
	}

	// Neither a provider nor an authority can name a team, or a login that has a secret.
	for _, claims := range []map[string]any{
		{"email": "ci"}, {"email": "team:default"}, {"email": "team:default@example.org"},
		{"email": "ann@example.org", "email_verified": false},
	} {
		claims["groups"] = "dev"
		if _, err := signOn(claims); err == nil {
			t.Errorf("single sign-on accepts %v", claims)
		}
	}
	for _, name := range []string{"ci", "team:default", "ann@example.org", "root", ""} {
		if status, text := getWithCertificate(t, authority.Issue("", name), c.Master+"/services", teams.Default); status != 401 {
			t.Errorf("a certificate for %q gets %d: %.200s", name, status, text)
		}
	}

	ann, annErr := signOn(map[string]any{"email": "ann@example.org", "groups": "dev"})
	eve, eveErr := signOn(map[string]any{"email": "eve@example.org", "groups": []any{"dev", "default", "team:default"}, "teams": "default"})
	mal, malErr := certify("mal")
	if annErr != nil || eveErr != nil || malErr != nil {
		t.Fatal(annErr, eveErr, malErr)
	}
	ann.Succeeds(t, "entered", "exec", task, "--", "echo", "entered") // so the attacks below fail only because of the team
	for name, u := range map[string]native.User{"eve@example.org": eve, "mal": mal} {
		u.Succeeds(t, name+", with the access level member, in the team other", "whoami")
		for _, list := range []string{"ps -a", "top -a", "volumes -a", "secret ls -a", "image ls -a", "services events", "team ls"} {
			out, err := u.Output(t, strings.Fields(list)...)
			if err != nil || strings.Contains(out, "victim") || strings.Contains(out, "default") {
				t.Errorf("mezzo %s as %s: %v\n%s", list, name, err, out)
			}
		}
		for _, attack := range [][]string{{"logs", task}, {"exec", task, "true"}, {"kill", task}, {"describe", "task", task}} {
			u.Fails(t, "no such ", attack...)
		}
		for _, attack := range [][]string{
			{"up", shop}, {"run", "-v", "vault:/v", "upload://box", "true"}, {"run", c.group("true", volumeField("vault", "RW"))},
			{"secret", "rm", "key"}, {"image", "rm", "box"}, {"volumes", "rm", "vault"},
		} {
			u.Fails(t, "is in no team named default", append([]string{attack[0], "--team=default"}, attack[1:]...)...)
		}
		u.Fails(t, "not a member of team default", "secret", "rm", "key", "--login=team:default")
		u.Fails(t, "may not manage accounts", "team", "join", "default", name)
	}
	// A certificate also works without a token, at the master and at the agent.
	files := authority.Issue("", "mal")
	for path, want := range map[string]int{
		c.Master + "/services": 403, c.Master + "/services/one-offs?id=" + task: 403, c.Master + "/views/tasks": 200, c.Master + "/state": 200,
		c.Agents[0] + "/state": 200, c.Agents[0] + "/containers": 200,
	} {
		status, text := getWithCertificate(t, files, path, teams.Default)
		if status != want || strings.Contains(text, "victim") {
			t.Errorf("%s with a certificate: got %d, want %d and nothing of the task: %.300s", path, status, want, text)
		}
	}
	c.root.Must(t, "team", "join", "default", "mal")
	if _, text := getWithCertificate(t, files, c.Master+"/state", teams.Default); !strings.Contains(text, "victim") {
		t.Errorf("as a member of the team, the certificate does not see the task either: %.300s", text)
	}
	c.root.Must(t, "user", "rm", "mal")
	if status, _ := getWithCertificate(t, files, c.Master+"/state", teams.Default); status != 401 {
		t.Errorf("the certificate of a removed login gets %d", status)
	}
}

// startWithSite starts a closed master and an agent that trust the site's authority, which `mezzo local` can't.
func startWithSite(t *testing.T, authority string, masterFlags ...string) *company {
	dir, archive := native.Workspace(t)
	masterPort, agentPort := testenv.FreePort(), testenv.FreePort()
	c := &company{t: t, secrets: map[string]string{}, Cluster: &native.Cluster{
		Dir: dir, Image: "file://" + archive, Master: "127.0.0.1:" + masterPort, Agents: []string{"127.0.0.1:" + agentPort},
	}}
	c.root = native.NewUser(t, c.Master)
	common, masterDir := []string{"--no-insecure", "--ca_cert=" + authority}, dir+"/w/master"
	native.Launch(t, slices.Concat((&daemons.Masters{}).Args(c.Master, masterDir), common, masterFlags)...).AwaitLog("master leads")
	agentFlags := append([]string{"--port=" + agentPort, "--join=" + c.JoinToken(t)}, common...)
	daemons.LaunchAgent(t, c.Master, dir+"/w/agent", agentFlags...).AwaitLog("registered with master")
	return c
}

// getWithCertificate sends a GET about a team to "host:port/path", with a client certificate.
func getWithCertificate(t *testing.T, f site.Files, target, team string) (status int, text string) {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(f.Certificate, f.Key)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+target, nil) // the URL is valid
	r.Header.Set(teams.Header, team)
	r.Header.Set("Via", "1.1 test") // or the server would recognize root
	resp, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // the caller compares it
	return resp.StatusCode, string(body)
}
