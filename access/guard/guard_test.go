package guard_test

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/channel"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// tempFile writes text to a temporary file and returns its path.
func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// enter sends a request through g to an endpoint with the access requirements p. It returns 200 and
// the caller if g admits the request, and otherwise the status and body of the rejection.
func enter(g *guard.Guard, r *http.Request, p access.Path) (int, string, access.Caller) {
	w := httptest.NewRecorder()
	r = g.Enter(w, r, p)
	if r != nil {
		return http.StatusOK, "", guard.Caller(r.Context())
	}
	return w.Code, w.Body.String(), access.Caller{}
}

// TestEnter checks which requests Guard.Enter admits, and as which caller. Each rejection must
// explain itself and appear in the audit log, which must not contain secrets.
func TestEnter(t *testing.T) {
	var audit bytes.Buffer
	deps := guard.Deps{Log: discardLogger(), Audit: slog.New(slog.NewJSONHandler(&audit, nil)),
		Token: func(text string) (access.Caller, error) {
			if text == "good" {
				return access.Caller{Container: &access.Container{ID: "c"}}, nil
			}
			return access.Caller{}, errors.New("the token is not valid here")
		}}
	// closed requires a login for writes, and lets only ann view the flags. A credentials file has
	// one "principal secret" pair per line.
	closed, err := guard.New(guard.Config{
		Login:       guard.Logins{Write: true},
		Credentials: tempFile(t, "ann s3cret\nbob password"),
		Rules:       `{"view_flags": [{"principals": {"values": ["ann"]}, "flags": {"type": "ANY"}}, {"principals": {"type": "NONE"}, "flags": {"type": "ANY"}}]}`,
		Hosts:       []string{"Master.Example.com"},
	}, deps)
	if err != nil {
		t.Fatal(err)
	}
	// open and openAgent require no login. openAgent can verify container tokens.
	open, err := guard.New(guard.Config{JSONP: true}, guard.Deps{Log: discardLogger(), Audit: discardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	openAgent, err := guard.New(guard.Config{}, deps)
	if err != nil {
		t.Fatal(err)
	}
	public := access.Path{Area: access.Public}
	read := access.Path{Area: access.Read}
	write := access.Path{Area: access.Write}
	flags := access.Path{Area: access.Read, Need: access.Need{Action: access.ViewFlags}}
	type header = map[string]string
	basic := func(principal, secret string) string {
		r := httptest.NewRequest("GET", "/", nil)
		r.SetBasicAuth(principal, secret)
		return r.Header.Get("Authorization")
	}
	for _, row := range []struct {
		name   string
		guard  *guard.Guard
		method string
		url    string
		header header
		path   access.Path
		status int
		want   string // substring of the error response or, on success, of the caller's name
	}{
		{"anonymous read", closed, "GET", "http://10.0.0.1:5050/state", nil, read, 200, "anonymous"},
		{"anonymous write", closed, "POST", "http://10.0.0.1:5050/teardown", nil, write, 401, "mezzo login"},
		{"ann writes", closed, "POST", "http://10.0.0.1:5050/teardown", header{"Authorization": basic("ann", "s3cret")}, write, 200, "ann"},
		{"wrong secret where login is optional", closed, "GET", "http://10.0.0.1:5050/state",
			header{"Authorization": basic("ann", "x")}, read, 401, "wrong user name or secret"},
		{"digest", closed, "GET", "http://10.0.0.1:5050/state",
			header{"Authorization": "Digest x"}, read, 401, "expecting Basic or Bearer"},
		{"token", closed, "POST", "http://10.0.0.1:5050/", header{"Authorization": "bearer good"}, write, 200, "container c"},
		{"bad token", closed, "POST", "http://10.0.0.1:5050/", header{"Authorization": "Bearer bad"}, write, 401, "not valid here"},
		{"ann sees flags", closed, "GET", "http://10.0.0.1:5050/flags", header{"Authorization": basic("ann", "s3cret")}, flags, 200, "ann"},
		{"bob may not see flags", closed, "GET", "http://10.0.0.1:5050/flags",
			header{"Authorization": basic("bob", "password")}, flags, 403, "bob may not view_flags"},
		{"public", closed, "GET", "http://10.0.0.1:5050/health", nil, public, 200, "anonymous"},

		// Cross-site requests and DNS rebinding. The headers mark a request as coming from a
		// browser.
		{"another site posts", open, "POST", "http://10.0.0.1:5050/teardown",
			header{"Sec-Fetch-Site": "cross-site"}, write, 403, "another web site"},
		{"an old browser posts for another site", open, "POST", "http://10.0.0.1:5050/teardown",
			header{"Origin": "http://evil.example"}, write, 403, "another web site"},
		{"our own page posts", open, "POST", "http://10.0.0.1:5050/teardown",
			header{"Origin": "http://10.0.0.1:5050"}, write, 200, "anonymous"},
		{"a name that an attacker owns", open, "GET", "http://evil.example:5050/state",
			header{"Sec-Fetch-Site": "same-origin"}, read, 403, "--allowed_hosts=evil.example"},
		{"the same name, not from a browser", open, "GET", "http://evil.example:5050/state", nil, read, 200, "anonymous"},
		{"our name", closed, "GET", "http://master.example.com:5050/state", header{"Sec-Fetch-Site": "none"}, read, 200, "anonymous"},
		{"localhost", closed, "GET", "http://localhost:5050/state", header{"User-Agent": "Mozilla/5.0"}, read, 200, "anonymous"},
		{"IPv6", closed, "GET", "http://[::1]:5050/state", header{"User-Agent": "Mozilla/5.0"}, read, 200, "anonymous"},
		{"JSONP", closed, "GET", "http://10.0.0.1:5050/state?jsonp=f", nil, read, 403, "--allow_jsonp"},
		{"JSONP, allowed", open, "GET", "http://10.0.0.1:5050/state?jsonp=f", nil, read, 200, "anonymous"},

		// An open server treats the caller as anonymous, even with an unknown login or a valid container token.
		{"a token that an open server does not know", open, "GET", "http://10.0.0.1:5050/state",
			header{"Authorization": "token=x"}, read, 200, "anonymous"},
		{"logins that an open server does not know", open, "GET", "http://10.0.0.1:5050/state",
			header{"Authorization": basic("a", "b")}, read, 200, "anonymous"},
		{"a container of an open agent", openAgent, "POST", "http://10.0.0.1:5051/api/v1",
			header{"Authorization": "Bearer good"}, write, 200, "anonymous"},
	} {
		r := httptest.NewRequest(row.method, row.url, nil)
		for name, value := range row.header {
			r.Header.Set(name, value)
		}
		status, got, caller := enter(row.guard, r, row.path)
		if status == http.StatusOK {
			got = caller.String()
		}
		if status != row.status || !strings.Contains(got, row.want) {
			t.Errorf("%s: %d %s, want %d %s", row.name, status, strings.TrimSpace(got), row.status, row.want)
		}
	}
	// Only the six rejections by the guard "closed" count; the guard "open" discards its audit log.
	if lines := strings.Count(audit.String(), `"msg":"refused"`); lines != 6 || strings.Contains(audit.String(), "s3cret") {
		t.Errorf("audit log has %d refusals, want 6 and no secret:\n%s", lines, audit.String())
	}
}

// rootConn fakes a connection from the local root user, as package socket would accept it.
type rootConn struct{ net.Conn }

func (rootConn) RemoteAddr() net.Addr {
	return channel.LocalAddr(&net.UnixAddr{Name: "local"}, func() string { return "root" })
}

// TestLocalRoot checks that the local root user is an admin without logging in, unless the request was
// proxied or carries a login of its own, whether correct or wrong.
func TestLocalRoot(t *testing.T) {
	deps := guard.Deps{Log: discardLogger(), Audit: discardLogger()}
	closed, err := guard.New(guard.Config{Login: guard.Logins{Read: true}, Credentials: tempFile(t, "ann password")}, deps)
	if err != nil {
		t.Fatal(err)
	}
	open, err := guard.New(guard.Config{}, deps)
	if err != nil {
		t.Fatal(err)
	}
	request := func(secret string) *http.Request {
		r := httptest.NewRequest("GET", "http://10.0.0.1:5050/state", nil)
		if secret != "" {
			r.SetBasicAuth("ann", secret)
		}
		return r.WithContext(channel.ConnContext(r.Context(), rootConn{}))
	}
	proxied := request("")
	proxied.Header.Set("X-Forwarded-For", "10.0.0.2")
	if status, _, got := enter(closed, proxied, access.Path{Area: access.Read}); status != http.StatusUnauthorized ||
		got != (access.Caller{}) {
		t.Errorf("request through a proxy that runs as root: got %d, %+v, want 401", status, got)
	}
	for _, row := range []struct {
		guard  *guard.Guard
		secret string
		want   access.Caller
	}{
		{closed, "", access.Caller{User: "root", Level: access.Admin}},
		{closed, "password", access.Caller{Principal: "ann"}},
		{closed, "guess", access.Caller{}}, // rejected, without falling back to root
		{open, "", access.Caller{}},        // on an open server, every caller is anonymous
	} {
		if _, _, got := enter(row.guard, request(row.secret), access.Path{Area: access.Read}); got != row.want {
			t.Errorf("secret %q: %+v, want %+v", row.secret, got, row.want)
		}
	}
}

// TestLongRequests checks that the audit log truncates a request's method, host and path, so that
// anonymous callers can't write huge lines to it.
func TestLongRequests(t *testing.T) {
	var audit bytes.Buffer
	g, err := guard.New(guard.Config{}, guard.Deps{Log: discardLogger(), Audit: slog.New(slog.NewJSONHandler(&audit, nil))})
	if err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("x", 100_000)
	r := httptest.NewRequest(long, "http://"+long+"/"+long, nil)
	// A browser's request for an unknown host name is refused, which writes an audit line.
	r.Header.Set("User-Agent", "Mozilla/5.0")
	if status, _, _ := enter(g, r, access.Path{}); status != http.StatusForbidden || audit.Len() > 2000 {
		t.Errorf("got status %d and an audit line of %d bytes, want 403 and at most 2000", status, audit.Len())
	}
}

// TestConfigErrors checks that New rejects invalid configurations with a helpful error.
func TestConfigErrors(t *testing.T) {
	deps := guard.Deps{Log: discardLogger(), Audit: discardLogger()}
	for name, row := range map[string]struct {
		cfg  guard.Config
		want string
	}{
		"no logins":       {guard.Config{Login: guard.Logins{Read: true}}, "set credentials"},
		"bad credentials": {guard.Config{Credentials: tempFile(t, "a")}, "line 1 must consist of a principal and a secret"},
		"bad rules":       {guard.Config{Rules: `{"x": []}`}, `"x" is not an action`},
		"bad rules file":  {guard.Config{Rules: "file://" + tempFile(t, "[]")}, "not a JSON object"},
	} {
		if _, err := guard.New(row.cfg, deps); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %s", name, err, row.want)
		}
	}
}

// TestCredentialsReload checks that a change of the credentials file takes effect without a restart, and that
// the last valid content applies while the file is invalid.
func TestCredentialsReload(t *testing.T) {
	path := tempFile(t, "ann one")
	var log bytes.Buffer
	g, err := guard.New(guard.Config{Credentials: path}, guard.Deps{Log: slog.New(slog.NewTextHandler(&log, nil)), Audit: discardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	login := func(secret string) bool {
		r := httptest.NewRequest("GET", "http://10.0.0.1/", nil)
		r.SetBasicAuth("ann", secret)
		_, _, caller := enter(g, r, access.Path{Area: access.Read})
		return caller.Principal == "ann"
	}
	replace := func(text string) {
		if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	if !login("one") || login("two") {
		t.Fatal("want only the initial secret to be accepted")
	}
	replace("ann") // invalid: the secret is missing
	// The guard checks the file only when it handles a login, so keep logging in.
	testenv.Until(t, "the invalid file is reported", func() bool {
		if !login("one") {
			t.Fatal("the last valid secret is not accepted while the file is invalid")
		}
		return strings.Contains(log.String(), "can't use the file")
	})
	replace("ann two")
	testenv.Until(t, "the new secret is accepted", func() bool { return login("two") })
	if login("one") {
		t.Error("the old secret is still accepted")
	}
}

// TestGuessing checks that after five failed logins an address gets status 429 even for the correct
// secret, and that other addresses are not affected.
func TestGuessing(t *testing.T) {
	g, err := guard.New(guard.Config{Credentials: tempFile(t, "ann s3cret")}, guard.Deps{Log: discardLogger(), Audit: discardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	login := func(from, secret string) *httptest.ResponseRecorder {
		r := httptest.NewRequest("GET", "http://10.0.0.1:5050/state", nil)
		w := httptest.NewRecorder()
		r.RemoteAddr = from
		r.SetBasicAuth("ann", secret)
		g.Enter(w, r, access.Path{Area: access.Read})
		return w
	}
	// The secrets must differ, because a repeated wrong secret counts only once.
	for n := range 5 {
		if w := login("10.0.0.9:1234", strings.Repeat("x", n)); w.Code != http.StatusUnauthorized {
			t.Errorf("wrong login %d: %d %s", n+1, w.Code, w.Body)
		}
	}
	w := login("10.0.0.9:5678", "s3cret")
	if wait := w.Header().Get("Retry-After"); w.Code != http.StatusTooManyRequests || wait == "" ||
		!strings.Contains(w.Body.String(), "try again in "+wait+" s") {
		t.Errorf("correct secret after five failures: %d, Retry-After %q, %s", w.Code, wait, w.Body)
	}
	if w := login("10.0.0.8:1234", "s3cret"); w.Code != http.StatusOK {
		t.Errorf("login from another address: %d %s", w.Code, w.Body)
	}
}
