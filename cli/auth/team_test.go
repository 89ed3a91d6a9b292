package auth

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/cli/internal/cmdutil"
	"mezzo/client/login"
)

// TestRemovalNamesWebhooks checks that an admin learns where the team's messages may still reach a former member.
func TestRemovalNamesWebhooks(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := "{}"
		switch r.Method + " " + r.URL.Path {
		case "GET /teams":
			answer = `{"teams": [{"name": "shop", "members": ["ann", "bob"]}]}`
		case "GET /webhooks":
			answer = `{"webhooks": [{"name": "chat", "user": "ann"}, {"name": "phone", "user": "bob"}]}`
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(server.Close)
	for _, line := range []string{"team leave shop bob", "user rm bob", "user lock bob"} {
		var said strings.Builder
		d := cmdutil.Deps{
			Stdout: io.Discard, Stderr: &said, Env: func(string) string { return "" },
			Logins: &login.Transport{Store: login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}},
		}
		cmd := &cobra.Command{}
		cmd.AddCommand(TeamCommand(d), UserCommand(d))
		cmd.SetArgs(append(strings.Fields(line), "--master="+server.Listener.Addr().String()))
		err := cmd.ExecuteContext(t.Context())
		if got := said.String(); err != nil || !strings.Contains(got, "`mezzo team webhooks rm phone --team shop`") || strings.Contains(got, "chat") {
			t.Errorf("%s: got %v and %q, want only the webhook phone", line, err, got)
		}
	}
}
