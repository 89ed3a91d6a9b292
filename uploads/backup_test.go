package uploads

import (
	"slices"
	"testing"

	"github.com/opencontainers/go-digest"

	"mezzo/replog/state"
	"mezzo/uploads/catalog"
)

// TestListed checks that a damaged record neither prevents a backup, nor goes unnoticed.
func TestListed(t *testing.T) {
	d, other := digest.FromString("blob"), digest.FromString("other")
	variables := []state.Variable{
		state.Restore("cron/jobs", 1, []byte("not a blob")),
		state.Restore(catalog.BlobVariable("al", d), 1, []byte("{")),
		state.Restore(catalog.BlobVariable("ann", other), 1, []byte("{")),
		state.Restore(catalog.BlobVariable("ann", d), 1, []byte(`{"size":4}`)),
		state.Restore(catalog.BlobVariable("bob", d), 1, []byte(`{"size":4}`)),
	}
	all, unreadable := Listed(variables)
	if !slices.Equal(all, []Blob{{d, 4}}) || !slices.Equal(unreadable, []string{other.String()}) {
		t.Errorf("got %v and the unreadable %v; want each blob once", all, unreadable)
	}
}
