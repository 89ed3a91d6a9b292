package cmdutil

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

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

// AddCredentialsFlag adds the flag that answers the question of ConfirmCredentials.
func AddCredentialsFlag(f *pflag.FlagSet, allowed *bool) {
	f.BoolVar(allowed, strings.TrimPrefix(bundle.AllowFlag, "--"), false, "also upload .env, .ssh and similar files with credentials")
}

// ConfirmCredentials asks before an archive with stores of credentials is uploaded, unless allowed is set.
func ConfirmCredentials(ctx context.Context, d Deps, a *bundle.Archive, allowed bool) error {
	if allowed || len(a.Credentials) == 0 {
		return nil
	}
	return Confirm(ctx, d, output.OneLine(a.CredentialsProblem(a.Source)), "Upload them?", bundle.AllowFlag)
}

// PackDirectory lists the files of the current directory for spec.Task.Directory. It asks about stores of credentials, unless allowed
// is set.
//
// Errors: those of bundle.ScanProject and of Confirm.
func (o *Operator) PackDirectory(ctx context.Context, d Deps, allowed bool) (*bundle.Archive, error) {
	a, err := bundle.ScanProject(".", bundle.ProjectOptions{Reserved: uploads.IsOutputName, IsKey: o.Client.KeyTest(ctx)})
	if err != nil {
		return nil, fmt.Errorf("--upload: %w", err)
	}
	a.Source = "this directory"
	return a, ConfirmCredentials(ctx, d, a, allowed)
}

// SendDirectory uploads those parts of the result of PackDirectory that the masters lack. It returns the digest for
// spec.Task.Directory. progress prints how much it uploads, and warn prints what a task will miss although no ignore file says so.
//
// Errors: those of push.Client.Directory.
func (o *Operator) SendDirectory(
	ctx context.Context, a *bundle.Archive, progress, warn func(format string, args ...any),
) (digest string, err error) {
	ReportLeftOut(a, progress, warn)
	files, bytes := a.Content()
	size := fmt.Sprintf("%s, %s", output.Counted(files, "file"), readable.Bytes(float64(bytes)))
	meter := &uploadProgress{print: progress}
	d, err := o.Client.Uploads(func(p push.Progress) {
		switch {
		case !p.Done:
			meter.report(p)
		case p.SentBytes == 0:
			progress("%s is unchanged since an earlier upload: %s", p.Name, size)
		case p.PresentBytes > p.SentBytes:
			progress("uploaded the changes in %s: %s; sent %s", p.Name, size, readable.Bytes(float64(p.SentBytes)))
		default:
			progress("uploaded %s: %s", p.Name, size)
		}
	}).Directory(ctx, a)
	return d.String(), err
}

// ReportLeftOut prints which files of an archive a task will not get.
func ReportLeftOut(a *bundle.Archive, progress, warn func(format string, args ...any)) {
	if len(a.Ignored) > 0 {
		if files, _ := a.Content(); files == 0 {
			progress = warn
		}
		progress("ignored in %s: %s; a line !PATH in %s uploads one%s", a.Source, someOf(a.Ignored), bundle.IgnoreFile,
			output.OrEmpty(len(a.InnerRules) > 0, ", unless it is excluded by "+someOf(a.InnerRules)))
	}
	if len(a.Own) > 0 {
		warn("left out of %s, as mezzo's own credentials: %s", a.Source, someOf(a.Own))
	}
	if len(a.Unusable) > 0 {
		warn("left out of %s, as sockets, pipes, devices or names of the task's logs: %s", a.Source, someOf(a.Unusable))
	}
	if len(a.Dangling) > 0 {
		warn("symlinks in %s lead to files that are not uploaded: %s; copy those files here, or mount them", a.Source, someOf(a.Dangling))
	}
}

func someOf(paths []string) string { return output.OneLine(bundle.SomeOf(paths)) }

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
