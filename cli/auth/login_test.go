package auth

import (
	"bufio"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client/login"
)

// TestAllLoopback checks which masters may receive a secret without encryption.
func TestAllLoopback(t *testing.T) {
	for masters, want := range map[string]bool{
		"127.0.0.1:5050,127.0.0.2:5050,localhost:5050,[::1]:5050": true,

		"127.0.0.1:5050,10.0.0.1:5050": false,
		"127.evil.example:5050":        false,
		"127.0.0.1.evil.example:5050":  false,
	} {
		if got := cmdutil.AllLoopback(strings.Split(masters, ",")); got != want {
			t.Errorf("allLoopback(%s) = %v, want %v", masters, got, want)
		}
	}
}

// TestLoginTriesEachMaster checks that a user can log in while the first master of the list is down.
func TestLoginTriesEachMaster(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		principal, _, _ := r.BasicAuth()
		_, _ = io.WriteString(w, `{"principal": "`+principal+`", "token": "t"}`)
	})
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	t.Cleanup(plain.Close)
	t.Cleanup(secure.Close)
	certFile := filepath.Join(t.TempDir(), "authority.crt")
	if err := os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	// Log in once without TLS and once with it. The secret "s" comes from stdin, and nothing listens
	// at the first address, 127.0.0.1:1.
	for server, caCert := range map[*httptest.Server]string{plain: "", secure: certFile} {
		store := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
		cmd := LoginCommand(cmdutil.Deps{
			Stdin: strings.NewReader("s\n"), Stdout: io.Discard, Env: func(string) string { return "" }, Logins: &login.Transport{Store: store},
		})
		cmd.SetArgs([]string{"ann", "--ca-cert=" + caCert, "--master=127.0.0.1:1," + server.Listener.Addr().String()})
		if err := cmd.ExecuteContext(t.Context()); err != nil {
			t.Errorf("%s: %v", server.URL, err)
		}
		if all, err := store.Load(); err != nil || len(all.Logins) != 1 || all.Logins[0].Principal != "ann" || len(all.Logins[0].Masters) != 2 {
			t.Errorf("%s: stored %+v, %v; want a login as ann for both masters", server.URL, all, err)
		}
	}
}

// TestScriptRenewsLogin checks that a script can send only the secret, or a user and a secret.
func TestScriptRenewsLogin(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		principal, secret, _ := r.BasicAuth()
		_, _ = io.WriteString(w, `{"principal": "`+principal+`", "token": "`+principal+":"+secret+`"}`)
	}))
	t.Cleanup(server.Close)
	store := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
	for _, step := range []struct {
		args        []string
		stdin, want string
	}{
		{[]string{"ci", "--master=" + server.Listener.Addr().String()}, "one\n", "ci:one"},
		{[]string{}, "two\n", "ci:two"},
		{[]string{}, "ann\nthree\n", "ann:three"},
	} {
		cmd := LoginCommand(cmdutil.Deps{
			Stdin: strings.NewReader(step.stdin), Stdout: io.Discard, Env: func(string) string { return "" }, Logins: &login.Transport{Store: store},
		})
		cmd.SetArgs(step.args)
		if err := cmd.ExecuteContext(t.Context()); err != nil {
			t.Fatalf("with the input %q: %v", step.stdin, err)
		}
		if all, err := store.Load(); err != nil || all.Find(all.Current).Token != step.want {
			t.Fatalf("with the input %q: stored %+v, %v; want the token %s", step.stdin, all, err, step.want)
		}
	}
}

// TestLoginAgainRefusesImpostors checks that `mezzo login` does not send the secret if another server has taken the address of
// a context's master, with another authority or without TLS.
func TestLoginAgainRefusesImpostors(t *testing.T) {
	known, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Errorf("the impostor received the secret; TLS: %v", r.TLS != nil)
		}
	})
	plain, secure := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	for server, want := range map[*httptest.Server]string{plain: "--plaintext", secure: "WARNING"} {
		t.Cleanup(server.Close)
		store := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
		err := store.Update(func(all *login.Contexts) error {
			all.Current = "prod"
			all.Put(login.Login{Name: "prod", Masters: []string{server.Listener.Addr().String()}, Authority: string(known.Root())})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		cmd := LoginCommand(cmdutil.Deps{
			Stdin: strings.NewReader("s\n"), Stdout: &out, Stderr: &out, Env: func(string) string { return "" },
			Logins: &login.Transport{Store: store},
		})
		cmd.SetArgs([]string{"ann"})
		cmd.SetOut(io.Discard)
		cmd.SetErr(&out)
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: error %v, output %q; want a failure with %q", server.URL, err, out.String(), want)
		}
	}
}

// TestPromptWithoutInput checks that the error for an empty secret names standard input. A script may have piped in an unset variable.
func TestPromptWithoutInput(t *testing.T) {
	for _, input := range []string{"", "\n"} {
		flow := &loginFlow{stdin: bufio.NewReader(strings.NewReader(input))}
		if _, err := cmdutil.Prompt(flow.d, flow.stdin, "Secret: ", true /* secret */); err == nil || !strings.Contains(err.Error(), "standard input") {
			t.Errorf("input %q: got %v, want an error that names standard input", input, err)
		}
	}
}

// TestLoginWithoutName is a script's `mezzo login` after `mezzo logout`, which has forgotten the name.
func TestLoginWithoutName(t *testing.T) {
	flow := &loginFlow{stdin: bufio.NewReader(strings.NewReader(""))}
	if err := flow.withSecret(t.Context(), &login.Login{}); err == nil || !strings.Contains(err.Error(), "`mezzo login USER`") {
		t.Errorf("got %v, want an error that shows where the name goes", err)
	}
}

// withContext returns the dependencies of a command that reads stdin. They have one context, "prod", which is not the
// current one. Its master accepts any credentials as those of the user ci.
func withContext(t *testing.T, prod login.Login, stdin string, out io.Writer) (d cmdutil.Deps, master string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"principal": "ci", "token": "t"}`)
	}))
	t.Cleanup(server.Close)
	master = server.Listener.Addr().String()
	prod.Name, prod.Masters = "prod", []string{master}
	store := login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}
	if err := store.Update(func(all *login.Contexts) error { all.Put(prod); return nil }); err != nil {
		t.Fatal(err)
	}
	logins := &login.Transport{Base: &http.Transport{}, Store: store, Now: time.Now}
	t.Cleanup(logins.CloseIdleConnections)
	return cmdutil.Deps{
		Stdin: strings.NewReader(stdin), Stdout: out, Stderr: out, Env: func(string) string { return "" },
		Logins: logins, HTTP: &http.Client{Transport: logins},
	}, master
}

// TestKeepSecret checks that --keep-secret stores a secret, even in a context that has used single sign-on, and that a
// program's new context does not replace the local one as the current context.
func TestKeepSecret(t *testing.T) {
	for _, name := range []string{"prod", "pipelines"} {
		t.Run(name, func(t *testing.T) {
			d, master := withContext(t, login.Login{Principal: "ann@example.org", SSO: true}, "ci\nsesame\n", io.Discard)
			cmd := LoginCommand(d)
			cmd.SetArgs([]string{"--keep-secret", "--context=" + name, "--master=" + master})
			if err := cmd.ExecuteContext(t.Context()); err != nil {
				t.Fatal(err)
			}
			all, err := d.Logins.Store.Load()
			if err != nil {
				t.Fatal(err)
			}
			if l := all.Find(name); l.Secret != "sesame" || l.Token != "" || l.SSO || all.Current != "" {
				t.Errorf("stored %+v with the current context %q, want only the secret, and the local context", l, all.Current)
			}
		})
	}
}

// TestPasswdNamesContext checks that the hint after a change of the secret does not lead to another cluster.
func TestPasswdNamesContext(t *testing.T) {
	var said strings.Builder
	d, _ := withContext(t, login.Login{Principal: "ci", Secret: "old"}, "old\n", &said)
	cmd := UserCommand(d)
	cmd.SetArgs([]string{"passwd", "--context=prod"})
	const want = "`mezzo login --context=prod ci`"
	if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), want) {
		t.Errorf("got %v and %q, want %s", err, said.String(), want)
	}
}
