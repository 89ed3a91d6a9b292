package auth

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/discovery"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client/login"
)

// TestRemovalOffersWebhooks checks that the removal comes first, and that a former member's webhook goes on only if the admin says so.
func TestRemovalOffersWebhooks(t *testing.T) {
	for _, line := range []string{"team leave shop bob", "user rm bob", "user lock bob"} {
		for _, row := range []struct{ flag, typed, want string }{
			{"", "", "`mezzo team webhooks adopt phone --team shop`"},
			{"", "no\n", "`mezzo team webhooks adopt phone --team shop`"},
			{"", "yes\n", "is yours now"},
			{"--adopt-webhooks", "", "is yours now"},
		} {
			var posts []string
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				answer := fmt.Sprintf(`{"api_revision": %d}`, discovery.APIRevision)
				switch r.Method + " " + r.URL.Path {
				case "GET /teams":
					answer = `{"teams": [{"name": "shop", "members": ["ann"]}]}`
				case "GET /webhooks":
					answer = `{"webhooks": [{"name": "chat", "user": "ann"}, {"name": "phone", "user": "bob", "stopped": "bob has left"}]}`
				case "POST /users", "POST /teams", "POST /webhooks/adopt":
					posts = append(posts, r.URL.Path)
				}
				_, _ = io.WriteString(w, answer)
			}))
			var said strings.Builder
			d := cmdutil.Deps{
				Stdin: strings.NewReader(row.typed), Stdout: io.Discard, Stderr: &said, Env: func(string) string { return "" },
				Logins: &login.Transport{Store: login.Store{Path: filepath.Join(t.TempDir(), "logins.json")}},
			}
			if row.typed != "" {
				d.Keyboard = struct{ cmdutil.Keyboard }{}
			}
			cmd := &cobra.Command{}
			cmd.AddCommand(TeamCommand(d), UserCommand(d))
			cmd.SetArgs(strings.Fields(line + " " + row.flag + " --master=" + server.Listener.Addr().String()))
			err := cmd.ExecuteContext(t.Context())
			server.Close()
			if got := said.String(); err != nil || !strings.Contains(got, row.want) || strings.Contains(got, "chat") {
				t.Errorf("%s %+v: got %v and %q", line, row, err, got)
			}
			if adopted := slices.Index(posts, "/webhooks/adopt") == 1; len(posts) == 0 || adopted != (row.want == "is yours now") {
				t.Errorf("%s %+v: the requests are %q", line, row, posts)
			}
		}
	}
}
