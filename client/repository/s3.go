package repository

import (
	"bytes"
	"cmp"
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
	"sync"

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
	// inRegion returns a client for a region, or one that asks the server if that is "".
	inRegion func(region string) (*minio.Core, error)

	mu      sync.Mutex
	client  *minio.Core
	located bool // client has the bucket's region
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
	b := &bucket{name: a.Bucket, prefix: a.Prefix, endpoint: a.Endpoint, located: a.Region != ""}
	b.inRegion = func(region string) (*minio.Core, error) {
		return minio.NewCore(u.Host, &minio.Options{
			Creds: credentials.NewStaticV4(a.AccessKey, a.SecretKey, ""), Secure: u.Scheme == "https", Region: region,
			Transport: t, MaxRetries: 1,
		})
	}
	if b.client, err = b.inRegion(a.Region); err != nil {
		return nil, fmt.Errorf("the endpoint %.300s: %w: %w", a.Endpoint, err, errs.Invalid)
	}
	return b, nil
}

// connect returns a client for the bucket's region. Amazon tells that to a key for objects only when it refuses a request.
func (b *bucket) connect(ctx context.Context) (*minio.Core, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.located {
		return b.client, nil
	}
	var err error
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix, MaxKeys: 1}) {
		err = o.Err
		break
	}
	if answer := minio.ToErrorResponse(err); answer.Region != "" {
		client, err := b.inRegion(answer.Region)
		if err != nil {
			return nil, b.broken(err)
		}
		b.client = client
	} else if err := cmp.Or(b.explain(err), ctx.Err()); err != nil && !errors.Is(err, blob.ErrBlobNotFound) {
		return nil, err
	}
	b.located = true
	return b.client, nil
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
	client, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	var o minio.GetObjectOptions
	if length > 0 && o.SetRange(offset, offset+length-1) != nil {
		return nil, blob.ErrInvalidRange
	}
	body, _, _, err := client.GetObject(ctx, b.name, b.prefix+id, o)
	return body, b.explain(err)
}

func (b *bucket) stat(ctx context.Context, id string) (api.Blob, error) {
	client, err := b.connect(ctx)
	if err != nil {
		return api.Blob{}, err
	}
	info, err := client.StatObject(ctx, b.name, b.prefix+id, minio.StatObjectOptions{})
	return api.Blob{ID: id, Bytes: info.Size, Written: info.LastModified}, b.explain(err)
}

func (b *bucket) list(ctx context.Context, prefix string) (all []api.Blob, err error) {
	client, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	for o := range client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix}) {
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
	client, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	seen := 0
	for o := range client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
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

// The library would otherwise sign the chunks of a body, which some servers don't understand.
var putOptions = minio.PutObjectOptions{ContentType: "application/octet-stream", DisableContentSha256: true}

func (b *bucket) put(ctx context.Context, id string, content io.Reader, size int64) error {
	client, err := b.connect(ctx)
	if err != nil {
		return err
	}
	seeker, canSeek := content.(io.ReadSeeker)
	if size < 0 || !canSeek {
		return b.putParts(ctx, client, b.prefix+id, content)
	}
	sum, err := checksum(seeker)
	if err != nil {
		return err
	}
	_, err = client.PutObject(ctx, b.name, b.prefix+id, content, size, sum, "", putOptions)
	return b.explain(err)
}

// putParts stores a stream as a multipart upload. The library's own call sends Google one request of unknown length instead.
func (b *bucket) putParts(ctx context.Context, client *minio.Core, object string, content io.Reader) (err error) {
	upload, err := client.NewMultipartUpload(ctx, b.name, object, putOptions)
	if err != nil {
		return b.explain(err)
	}
	defer func() {
		if err != nil {
			_ = client.AbortMultipartUpload(ctx, b.name, object, upload) // the first error is the cause
		}
	}()
	var parts []minio.CompletePart
	for full := true; full; {
		data, err := io.ReadAll(io.LimitReader(content, partBytes))
		if err != nil {
			return err
		}
		if len(data) == 0 && len(parts) > 0 {
			break
		}
		body := bytes.NewReader(data)
		sum, _ := checksum(body) // memory can be read
		part, err := client.PutObjectPart(ctx, b.name, object, upload, len(parts)+1, body, body.Size(),
			minio.PutObjectPartOptions{Md5Base64: sum, DisableContentSha256: true})
		if err != nil {
			return b.explain(err)
		}
		parts, full = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag}), len(data) == partBytes
	}
	_, err = client.CompleteMultipartUpload(ctx, b.name, object, upload, parts, putOptions)
	return b.explain(err)
}

// checksum returns the value of the header Content-MD5, and rewinds content.
func checksum(content io.ReadSeeker) (string, error) {
	sum := md5.New() //nolint:gosec // see the import
	if _, err := io.Copy(sum, content); err != nil {
		return "", err
	}
	_, err := content.Seek(0, io.SeekStart)
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}

func (b *bucket) remove(ctx context.Context, id string) error {
	client, err := b.connect(ctx)
	if err != nil {
		return err
	}
	err = b.explain(client.RemoveObject(ctx, b.name, b.prefix+id, minio.RemoveObjectOptions{}))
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
