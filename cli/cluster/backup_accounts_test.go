package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/cli/internal/cmdutil"
	"mezzo/client/login"
)

// TestResumeAsksAboutAccounts checks that only an answer lets the restored accounts in, and that the command always names them.
func TestResumeAsksAboutAccounts(t *testing.T) {
	for _, row := range []struct {
		flag, typed, frameworks string
		letIn                   string // the parameter of the request that ends the pause; empty if there must be none
	}{
		{letIn: "false"},
		{flag: "--yes", letIn: "true"},
		{typed: "yes\n", letIn: "true"},
		{typed: "no\n"},
		{flag: "--force", frameworks: `"apps"`},
	} {
		letIn := ""
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			letIn += r.URL.Query().Get("let_in")
			fmt.Fprintf(w, `{"paused": %t, "restore": {}, "accounts": [{"name": "bob", "frameworks": [%s]}]}`, letIn == "", row.frameworks)
		}))
		var said strings.Builder
		d := cmdutil.Deps{
			Stdin: strings.NewReader(row.typed), Stdout: &said, Stderr: &said, Env: func(string) string { return "" },
			Logins: &login.Transport{Store: login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}},
		}
		if row.typed != "" {
			d.Keyboard = struct{ cmdutil.Keyboard }{}
		}
		cmd := backupResumeCommand(d)
		cmd.SetOut(&said)
		cmd.SetErr(&said)
		cmd.SetArgs(strings.Fields(row.flag + " --master=" + server.Listener.Addr().String()))
		err := cmd.ExecuteContext(t.Context())
		server.Close()
		if letIn != row.letIn || (err != nil) != (letIn == "") || !strings.Contains(said.String(), "\nbob") ||
			strings.Contains(said.String(), "can log in again") != (letIn == "true") {
			t.Errorf("%+v: let_in is %q, and the error %v, after:\n%s", row, letIn, err, &said)
		}
	}
}
