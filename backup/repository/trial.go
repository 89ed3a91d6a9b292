package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kopia/kopia/repo/blob"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/repository"
	repoclient "mezzo/client/repository"
)

// tryTimeout is shorter than a client's patience.
const tryTimeout = 20 * time.Second

// tryBucket makes each call that snapshots and backups need: it writes an object in both ways, reads it, lists it and deletes it.
//
// Errors: errs.Invalid, also if the server is away, because the operator should decide whether to try again.
func tryBucket(ctx context.Context, b api.Setting) error {
	place, err := repoclient.New(bucketAccess(b, "check"))
	if err != nil {
		return err
	}
	defer place.Close(ctx)
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	id := rand.Text()
	if err = place.PutBlob(ctx, blob.ID(id), repoclient.Bytes(id), blob.PutOptions{}); err == nil {
		err = place.PutStream(ctx, id, strings.NewReader(id))
		err = cmp.Or(err, readsBack(ctx, place, id), place.DeleteBlob(ctx, blob.ID(id)))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%s has not answered the leading master within %v: check --endpoint", place.DisplayName(), tryTimeout)
	}
	if err != nil {
		return failure.Failed.Errorf("nothing was changed: %s: %w", errs.Text(err), errs.Invalid)
	}
	return nil
}

// readsBack checks that an object whose content is its ID can be listed, examined, and read whole and in part.
func readsBack(ctx context.Context, place *repoclient.Storage, id string) error {
	listed, listErr := blob.ListAllBlobs(ctx, place, blob.ID(id))
	_, statErr := place.GetMetadata(ctx, blob.ID(id))
	var whole, part buffer
	err := cmp.Or(listErr, statErr, place.GetBlob(ctx, blob.ID(id), 0, -1, &whole), place.GetBlob(ctx, blob.ID(id), 1, 2, &part))
	isSame := len(listed) == 1 && whole.String() == id && part.String() == id[1:3]
	if errors.Is(err, blob.ErrBlobNotFound) || err == nil && !isSame {
		return fmt.Errorf("%s does not return an object that it has just stored: check that --endpoint is an S3 server", place.DisplayName())
	}
	return err
}

// buffer implements blob.OutputBuffer.
type buffer struct{ bytes.Buffer }

func (b *buffer) Length() int { return b.Len() }
