package uploads

import (
	"errors"
	"testing"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/replog/state"
	"mezzo/uploads/catalog"
)

// TestListed checks that a backup fails if the record of a blob is damaged, instead of leaving the blob out.
func TestListed(t *testing.T) {
	d := digest.FromString("blob")
	variables := []state.Variable{
		state.Restore("cron/jobs", 1, []byte("not a blob")),
		state.Restore(catalog.BlobVariable("ann", d), 1, []byte(`{"size":4}`)),
		state.Restore(catalog.BlobVariable("bob", d), 1, []byte(`{"size":4}`)),
	}
	if got, err := Listed(variables); err != nil || len(got) != 1 || got[0] != (Blob{d, 4}) {
		t.Errorf("got %v, %v; want the blob once", got, err)
	}
	damaged := state.Restore(catalog.BlobVariable("ann", digest.FromString("other")), 1, []byte("{"))
	if got, err := Listed(append(variables, damaged)); !errors.Is(err, errs.Corrupt) {
		t.Errorf("with a damaged record: got %v, %v", got, err)
	}
}
