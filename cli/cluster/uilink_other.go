//go:build !linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net/url"
	"os"
)

// newPrivateLink writes a file that redirects to page, and that only this user can read.
func newPrivateLink(page string) (*privateLink, error) {
	f, err := os.CreateTemp("", "mezzo-ui-*.html")
	if err != nil {
		return nil, err
	}
	remove := func() { _ = os.Remove(f.Name()) } // its ticket expires anyway
	_, err = fmt.Fprintf(f, `<!doctype html><meta http-equiv="refresh" content="0; url=%s">`, html.EscapeString(page))
	if err = errors.Join(err, f.Close()); err != nil {
		remove()
		return nil, err
	}
	link := &privateLink{url: (&url.URL{Scheme: "file", Path: f.Name()}).String(), release: remove}
	link.finished, link.finish = context.WithTimeout(context.Background(), browserPatience)
	return link, nil
}
