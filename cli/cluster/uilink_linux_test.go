package cluster

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

// TestPrivateLink checks that a browser's argument has no ticket, and leads only its own user to one.
func TestPrivateLink(t *testing.T) {
	const page = "http://127.0.0.1:5049/?ticket=SECRET"
	browser := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	follow := func(url string) string {
		resp, err := browser.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.Header.Get("Location")
	}
	link, err := newPrivateLink(page)
	if err != nil {
		t.Fatal(err)
	}
	defer link.close()
	if got := follow(link.url); got != page || strings.Contains(link.url, "SECRET") {
		t.Errorf("%s leads to %q", link.url, got)
	}
	ofOther := httptest.NewUnstartedServer(nil)
	ofOther.Config.Handler = redirectOwner(os.Geteuid()+1, ofOther.Listener.Addr().String(), page, func() { t.Error("the link is used up") })
	ofOther.Start()
	defer ofOther.Close()
	if got := follow(ofOther.URL); got != "" {
		t.Errorf("another user's link leads to %q", got)
	}
}
