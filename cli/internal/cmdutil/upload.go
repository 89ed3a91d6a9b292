package cmdutil

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/uploads"
	"mezzo/api/readable"
	"mezzo/cli/internal/output"
	"mezzo/client/push"
	"mezzo/internal/bundle"
)

// Uploads returns a client for the caller's images and bundles, which prints its progress.
func (o *Operator) Uploads() *push.Client {
	return o.Client.Uploads((&uploadProgress{print: o.Progress}).report)
}

// UploadDirectory uploads the current directory, unless the masters have the same files already. It returns the digest for
// spec.Task.Directory. progress prints how much it uploads, and warn prints what a task will miss although no ignore file says so.
//
// Errors: errs.Unsupported; those of bundle.PackProject and of push.Client.Bundle.
func (o *Operator) UploadDirectory(ctx context.Context, progress, warn func(format string, args ...any)) (digest string, err error) {
	if err := o.Client.RequireRelease(ctx, "has no jobs with --upload"); err != nil {
		return "", err
	}
	a, err := bundle.PackProject(".", uploads.IsOutputName)
	if err != nil {
		return "", fmt.Errorf("--upload: %w", err)
	}
	a.Source = "this directory"
	ReportLeftOut(a, progress, warn)
	files, bytes := a.Content()
	size := fmt.Sprintf("%s, %s", output.Counted(files, "file"), readable.Bytes(float64(bytes)))
	meter := &uploadProgress{print: progress}
	err = o.Client.Uploads(func(p push.Progress) {
		switch {
		case !p.Done:
			meter.report(p)
		case p.SentBytes == 0:
			progress("%s is unchanged since an earlier upload: %s", p.Name, size)
		default:
			progress("uploaded %s: %s", p.Name, size)
		}
	}).Bundle(ctx, a)
	return a.Bundle.Digest.String(), err
}

// ReportLeftOut prints which files of a result of bundle.PackProject a task will not get.
func ReportLeftOut(a *bundle.Archive, progress, warn func(format string, args ...any)) {
	if len(a.Ignored) > 0 {
		if files, _ := a.Content(); files == 0 {
			progress = warn
		}
		progress("ignored in %s: %s; a line !PATH in %s uploads one%s", a.Source, someOf(a.Ignored), bundle.IgnoreFile,
			output.OrEmpty(len(a.InnerRules) > 0, ", unless it is excluded by "+someOf(a.InnerRules)))
	}
	if len(a.Unusable) > 0 {
		warn("left out of %s, as sockets, pipes, devices or names of the task's logs: %s", a.Source, someOf(a.Unusable))
	}
	if len(a.Dangling) > 0 {
		warn("symlinks in %s lead to files that are not uploaded: %s; copy those files here, or mount them", a.Source, someOf(a.Dangling))
	}
}

// someOf lists the paths that are nearest to the top of their tree.
func someOf(paths []string) string {
	const most = 5
	depth := func(p string) int { return strings.Count(strings.TrimSuffix(p, "/"), "/") }
	paths = slices.SortedStableFunc(slices.Values(paths), func(a, b string) int { return depth(a) - depth(b) })
	text := output.OneLine(strings.Join(paths[:min(len(paths), most)], ", "))
	if len(paths) > most {
		text += fmt.Sprintf(" and %d more", len(paths)-most)
	}
	return text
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
