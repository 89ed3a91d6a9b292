package failover

// Goal: a site uses the accounts and the certificate authority that it has already. Method: the built binary
// as docs/security.md says, with a provider and an authority in this process.

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/access/openid/openidtest"
	own "mezzo/access/site"
	"mezzo/access/site/sitetest"
	"mezzo/api/client"
	"mezzo/internal/testenv"
	"mezzo/test/native"
)

func TestSingleSignOn(t *testing.T) {
	provider := openidtest.Start(t)
	m := native.StartMaster(t, "127.0.0.1", "",
		"--oidc_issuer="+provider.URL, "--oidc_client_id="+openidtest.ClientID, "--oidc_access=dev=viewer,ops=operator")
	ann, authority := user{t: t, home: t.TempDir(), at: m.Addr}, "--ca_cert="+m.Authority
	ann.says(false, openidtest.UserCode, "login", authority, "--sso")
	ann.says(false, "", "ps")
	ann.says(true, "ann@example.org may not update_quotas", "quota", "set", "ads", "--limit=cpus:1")

	for group, want := range map[string]string{"ops": "logged in as ann@example.org", "sales": "is in no group"} {
		out, _ := ann.run(provider.Token(map[string]any{"groups": group}), "login", authority, "--id_token=/dev/stdin")
		if !strings.Contains(out, want) {
			t.Errorf("in the group %s: %s", group, out)
		}
	}
	ann.says(false, "", "quota", "set", "ads", "--limit=cpus:1")
}

// with returns args and the flags for a certificate.
func with(f own.Files, args ...string) []string {
	return append(args, "--ca_cert="+f.Authority, "--cert="+f.Certificate, "--key="+f.Key)
}

func TestSiteAuthority(t *testing.T) {
	dir, archive := workspace(t)
	ours, other := sitetest.New(t), sitetest.New(t)
	credentials := filepath.Join(dir, "credentials.json")
	if err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "ann", "certificate": true, "access": "admin"},
		{"principal": "bob", "secret": "b"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	m := &masters{t: t, addrs: addresses(t, 2)}
	list := strings.Join(m.addrs, ",")
	for i, name := range []string{"m1", "m2"} { // nobody has a join token
		args := append(m.args(m.addrs[i], filepath.Join(dir, name)), "--no-insecure", "--masters="+list, "--credentials="+credentials)
		launch(t, with(ours.Issue("master", name), args...)...)
	}
	agent := func(work, masters string) []string {
		return with(ours.Issue("agent", "h1"), "agent", "--no-insecure", "--ip=127.0.0.1", "--port=0", "--master="+masters,
			"--work_dir="+filepath.Join(dir, work), "--isolation=none", "--containerd=private", "--resources=cpus:4;mem:1024")
	}
	first := launch(t, agent("a", list)...)
	t.Cleanup(func() { endContainerd(t, first, filepath.Join(dir, "a")) })
	leader := m.addrs[m.leader()]

	ann := user{t: t, home: t.TempDir(), at: list}
	forged := other.Issue("", "ann")
	forged.Authority = ours.File
	ann.says(true, "log in", with(forged, "login")...)
	ann.says(true, "a certificate that the master's credentials list", with(ours.Issue("", "bob"), "login")...)
	ann.says(false, "logged in as ann", with(ours.Issue("", "ann"), "login")...)
	ann.says(false, "hello", "run", "--image=file://"+archive, "--", "echo", "hello")
	testenv.Until(t, "the leader knows the agent's machine", func() bool {
		out, _ := ann.run("", "authority")
		return strings.Contains(out, "h1.agent")
	})

	for _, row := range []struct {
		as               own.Files
		login, path, why string
		status           int
	}{
		{ours.Issue("", "ann"), "", "/state", "a certificate needs no token", http.StatusOK},
		{ours.Issue("", "eve"), "ann:@", "/state", "ann has no secret, not an empty one", http.StatusUnauthorized},
		{ours.Issue("", "ann"), "", "/join", "a person is no machine", http.StatusForbidden},
		{ours.Issue("master", "m3"), "", "/renew", "a certificate of the site is none of the cluster", http.StatusForbidden},
	} {
		if status := postWith(t, row.as, "https://"+row.login+leader+row.path); status != row.status {
			t.Errorf("%s: status %d, want %d", row.why, status, row.status)
		}
	}

	ann.says(false, "is revoked", "authority", "revoke", "h1.agent")
	ann.says(true, "was revoked", agent("again", leader)...)
}

// postWith posts an empty object with a certificate, and returns the status. It trusts only the site's authority.
func postWith(t *testing.T, f own.Files, url string) int {
	t.Helper()
	env := map[string]string{"ENABLED": "1", "CA_FILE": f.Authority, "CERT_FILE": f.Certificate, "KEY_FILE": f.Key}
	secure, err := client.TLSFromEnv(func(name string) string { return env[strings.TrimPrefix(name, "LIBPROCESS_SSL_")] })
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.NewHTTP(secure, nil).Post(url, "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}
