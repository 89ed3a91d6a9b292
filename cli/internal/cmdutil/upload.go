package cmdutil

import (
	"time"

	"mezzo/api/readable"
	"mezzo/client/push"
)

// Uploads returns a client for the caller's images and bundles, which prints its progress.
func (o *Operator) Uploads() *push.Client {
	return o.Client.Uploads((&uploadProgress{print: o.Progress}).report)
}

// uploadProgress prints a line every few seconds during an upload, and one at its end if anything was sent.
type uploadProgress struct {
	print func(format string, args ...any)
	last  time.Time // of the latest line, or the start of the upload
}

const UploadProgressInterval = 2 * time.Second

func (u *uploadProgress) report(p push.Progress) {
	switch {
	case p.SentBytes == 0:
		u.last = time.Now()
	case p.Done && p.PresentBytes > 0:
		u.print("uploaded %s: sent %s, the masters had the other %s",
			p.Name, readable.Bytes(float64(p.SentBytes)), readable.Bytes(float64(p.PresentBytes)))
	case p.Done:
		u.print("uploaded %s: sent %s", p.Name, readable.Bytes(float64(p.SentBytes)))
	case time.Since(u.last) >= UploadProgressInterval:
		u.last = time.Now()
		u.print("uploading %s: %s of %s", p.Name, readable.Bytes(float64(p.SentBytes+p.PresentBytes)), readable.Bytes(float64(p.TotalBytes)))
	}
}
