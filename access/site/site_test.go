package site_test

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access/site"
	"mezzo/access/site/sitetest"
	"mezzo/api/errs"
)

// TestRenewal checks that a server picks up a renewed certificate, and keeps using the old one while
// only the key file has been replaced.
func TestRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := sitetest.New(t)
		// Issue writes a key and a certificate with the given common name to temporary files. Its
		// first argument, the kind of machine, is not needed here.
		files, renewed := a.Issue("", "old"), a.Issue("", "new")
		c, err := site.Open(files, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct{ from, to, want string }{
			{renewed.Key, files.Key, "old"},
			{renewed.Certificate, files.Certificate, "new"},
		} {
			if err := os.Rename(step.from, step.to); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Minute) // simulated; the files are reread at most once per second
			if got := c.Server(nil).Certificates[0].Leaf.Subject.CommonName; got != step.want {
				t.Errorf("the server presents %q, want %q", got, step.want)
			}
		}
	})
}

// TestWrongFiles checks that Open rejects a missing key, a mismatched key, and a CA file without a
// certificate.
func TestWrongFiles(t *testing.T) {
	a := sitetest.New(t)
	one, other := a.Issue("", "one"), a.Issue("", "other")
	for want, files := range map[string]site.Files{
		"set both":       {Certificate: one.Certificate},
		"does not match": {Certificate: one.Certificate, Key: other.Key},
		"no certificate": {Authority: one.Key},
	} {
		if _, err := site.Open(files, nil); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
