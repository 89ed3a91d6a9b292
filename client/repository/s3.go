package repository

import (
	"context"
	"crypto/md5" //nolint:gosec // S3 checks an upload with it
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kopia/kopia/repo/blob"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/liveness"
)

const (
	// maxObjects bounds the memory for a list. That is about 20 TB in one repository.
	maxObjects = 1_000_000
	// partBytes is the memory for a stream, which may have 10,000 parts.
	partBytes = 16 << 20
)

// bucket is a repository on an S3 server. As with kopia's own driver, a blob is the object with the name PREFIX+ID.
type bucket struct {
	name, prefix, endpoint string
	client                 *minio.Core
}

func newBucket(a volumes.S3Access, t *watchedTransport) (*bucket, error) {
	u, err := url.Parse(a.Endpoint)
	if err != nil || u.Host == "" || !slices.Contains([]string{"https://" + u.Host, "http://" + u.Host}, strings.TrimSuffix(a.Endpoint, "/")) {
		return nil, fmt.Errorf("the endpoint must be https://HOST, or https://HOST:PORT, or the same with http: %w", errs.Invalid)
	}
	if !strings.HasSuffix(a.Prefix, "/") { // erase would otherwise reach other repositories
		return nil, fmt.Errorf("the prefix %.300q does not end with /: %w", a.Prefix, errs.Invalid)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(a.CA)) {
			return nil, fmt.Errorf("the file for --ca has no certificate in PEM: %w", errs.Invalid)
		}
	}
	t.next = liveness.ExternalTransport(config)
	t.next.ResponseHeaderTimeout = 0 // t does that
	t.next.DisableCompression = true
	t.next.MaxIdleConnsPerHost = 16
	client, err := minio.NewCore(u.Host, &minio.Options{
		Creds: credentials.NewStaticV4(a.AccessKey, a.SecretKey, ""), Secure: u.Scheme == "https", Region: a.Region,
		Transport: t, MaxRetries: 1,
	})
	if err != nil {
		return nil, fmt.Errorf("the endpoint %.300s: %w: %w", a.Endpoint, err, errs.Invalid)
	}
	return &bucket{name: a.Bucket, prefix: a.Prefix, endpoint: a.Endpoint, client: client}, nil
}

func (b *bucket) String() string { return fmt.Sprintf("the bucket %s at %s", b.name, b.endpoint) }

func (b *bucket) broken(cause error) *Error {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](cause); ok {
		return unreachable(b, cause, "an admin can renew its certificate, or name its CA with `mezzo admin repository set --ca`")
	}
	return unreachable(b, cause, "check that the server runs and has free space, and that all masters and agents can connect to it")
}

// explain gives an error of the client its class. Servers differ in how they report a lack of room.
func (b *bucket) explain(err error) error {
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	status, said := answer.StatusCode, fmt.Sprintf("%.60s: %.300s", answer.Code, answer.Message)
	mentions := func(word string) bool { return strings.Contains(strings.ToLower(said), word) }
	switch {
	case err == nil:
		return nil
	case !answered:
		return b.broken(err)
	case answer.Code == "NoSuchBucket":
		return failure(volumes.Other, "%s does not exist: an admin can create it, or name another one with `mezzo admin repository set`", b)
	case answer.Code == "NoSuchKey":
		return blob.ErrBlobNotFound
	case status == http.StatusRequestedRangeNotSatisfiable:
		return blob.ErrInvalidRange
	case status == http.StatusInsufficientStorage, mentions("storagefull"), mentions("no space"), mentions("cap exceeded"),
		mentions("quota") && status != http.StatusTooManyRequests:
		return failure(volumes.Full, "%s is full (%s): give it more space, or keep fewer snapshots", b, said)
	case status >= 500 && status != http.StatusNotImplemented, status == http.StatusTooManyRequests, answer.Code == "RequestTimeout":
		return b.broken(errors.New(said))
	case answer.Code == "RequestTimeTooSkewed":
		return failure(volumes.Other, "%s has refused a request (%s): set the clocks of that server and of this machine", b, said)
	}
	return failure(volumes.Other, "%s has refused a request (%s): an admin can correct its credentials, region and endpoint with "+
		"`mezzo admin repository set`; they must allow to list, read, write and delete objects", b, said)
}

func (b *bucket) get(ctx context.Context, id string, offset, length int64) (io.ReadCloser, error) {
	var o minio.GetObjectOptions
	if length > 0 && o.SetRange(offset, offset+length-1) != nil {
		return nil, blob.ErrInvalidRange
	}
	body, _, _, err := b.client.GetObject(ctx, b.name, b.prefix+id, o)
	return body, b.explain(err)
}

func (b *bucket) stat(ctx context.Context, id string) (api.Blob, error) {
	info, err := b.client.StatObject(ctx, b.name, b.prefix+id, minio.StatObjectOptions{})
	return api.Blob{ID: id, Bytes: info.Size, Written: info.LastModified}, b.explain(err)
}

func (b *bucket) list(ctx context.Context, prefix string) (all []api.Blob, err error) {
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix}) {
		if err := b.explain(o.Err); errors.Is(err, blob.ErrBlobNotFound) { // from a server that has directories
			break
		} else if err != nil {
			return nil, err
		}
		if len(all) >= maxObjects {
			return nil, failure(volumes.Full, "%s has more than %d objects below %s: keep fewer snapshots", b, maxObjects, b.prefix)
		}
		if id, ok := strings.CutPrefix(o.Key, b.prefix); ok && id != "" && !strings.Contains(id, "/") {
			all = append(all, api.Blob{ID: id, Bytes: o.Size, Written: o.LastModified})
		}
	}
	return all, ctx.Err() // the iterator ends silently with the context, and a partial list must not pass for the whole
}

func (b *bucket) index(ctx context.Context) (names []string, err error) {
	seen := 0
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
		if err := b.explain(o.Err); errors.Is(err, blob.ErrBlobNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		if name, isDir := strings.CutSuffix(strings.TrimPrefix(o.Key, b.prefix), "/"); isDir && name != "" {
			names = append(names, name)
		}
		if seen++; len(names) > api.MaxIndex || seen > maxObjects {
			break
		}
	}
	return names, ctx.Err()
}

func (b *bucket) put(ctx context.Context, id string, content io.Reader, size int64) error {
	o := minio.PutObjectOptions{ContentType: "application/octet-stream", DisableContentSha256: true}
	seeker, canSeek := content.(io.Seeker)
	if size < 0 || !canSeek {
		o.PartSize, o.SendContentMd5 = partBytes, true
		_, err := b.client.Client.PutObject(ctx, b.name, b.prefix+id, content, size, o)
		return b.explain(err)
	}
	sum := md5.New() //nolint:gosec // see the import
	_, err := io.Copy(sum, content)
	if err == nil {
		_, err = seeker.Seek(0, io.SeekStart)
	}
	if err != nil {
		return err
	}
	_, err = b.client.PutObject(ctx, b.name, b.prefix+id, content, size, base64.StdEncoding.EncodeToString(sum.Sum(nil)), "", o)
	return b.explain(err)
}

func (b *bucket) remove(ctx context.Context, id string) error {
	err := b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+id, minio.RemoveObjectOptions{}))
	if errors.Is(err, blob.ErrBlobNotFound) {
		return nil
	}
	return err
}

func (b *bucket) erase(ctx context.Context) error {
	// List the blobs in parts, because all together may exceed maxObjects.
	for _, prefix := range []string{"n", api.LabelPrefix, "p", "q", ""} {
		all, err := b.list(ctx, prefix)
		if err == nil {
			err = api.DeleteAll(all, func(id string) error { return b.remove(ctx, id) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
