package cli

import (
	"context"
	"net/http"
	"time"

	"mezzo/client/login"
	"mezzo/client/push"
)

// uploads returns a client for the caller's images and bundles, which prints its progress.
func (o *operator) uploads() *push.Client {
	return &push.Client{
		HTTP: &http.Client{
			Transport:     masterTransport{o.http},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the client asks Leader again
		},
		Leader: o.leaderWithLogin,
		Report: (&uploadProgress{print: o.progress}).report,
	}
}

// leaderWithLogin returns the leader's address. It fails with the usual advice if the user's login is missing.
func (o *operator) leaderWithLogin(ctx context.Context) (leader string, err error) {
	err = o.client.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		leader = addr
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/whoami", nil)
		if err == nil {
			_, err = fetch(o.http, req)
		}
		return err
	})
	return leader, err
}

// masterTransport marks each request as meant for a master; see login.ToMaster.
type masterTransport struct{ *http.Client }

func (t masterTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.Transport.RoundTrip(r.WithContext(login.ToMaster(r.Context())))
}

// uploadProgress prints a line every few seconds during an upload, and one at its end if anything was sent.
type uploadProgress struct {
	print func(format string, args ...any)
	last  time.Time // of the latest line, or the start of the upload
}

const uploadProgressInterval = 2 * time.Second

func (u *uploadProgress) report(p push.Progress) {
	switch {
	case p.SentBytes == 0:
		u.last = time.Now()
	case p.Done && p.PresentBytes > 0:
		u.print("uploaded %s: sent %s, the masters had the other %s", p.Name, size(float64(p.SentBytes)), size(float64(p.PresentBytes)))
	case p.Done:
		u.print("uploaded %s: sent %s", p.Name, size(float64(p.SentBytes)))
	case time.Since(u.last) >= uploadProgressInterval:
		u.last = time.Now()
		u.print("uploading %s: %s of %s", p.Name, size(float64(p.SentBytes+p.PresentBytes)), size(float64(p.TotalBytes)))
	}
}
