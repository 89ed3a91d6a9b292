package volume

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"mezzo/api/mezzo/backup"
	"mezzo/client"
)

// TestDownloadShowsWhyItBrokeOff checks that the user gets the agent's reason, without the control characters of a file name.
func TestDownloadShowsWhyItBrokeOff(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", backup.ErrorTrailer)
		_, _ = w.Write([]byte("half"))
		if r.Header.Get("TE") == "trailers" {
			w.Header().Set(backup.ErrorTrailer, url.QueryEscape("\x1b[2J has changed"))
		}
	}))
	defer server.Close()
	err := client.Daemon{Addr: server.Listener.Addr().String(), HTTP: server.Client()}.Download(t.Context(), client.Request{},
		func(body io.Reader) error {
			_, _ = io.Copy(io.Discard, body)
			return io.ErrUnexpectedEOF
		})
	if got := cleanArchiveError(err).Error(); got != "\ufffd[2J has changed" {
		t.Errorf("got %q", got)
	}
}
