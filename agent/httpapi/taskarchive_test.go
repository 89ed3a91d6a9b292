package httpapi

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/tenantfs/tarball"
)

// TestArchiveOfRemovedSandbox checks that an archive does not pass as complete if the collector takes the sandbox away meanwhile.
func TestArchiveOfRemovedSandbox(t *testing.T) {
	for _, removes := range []bool{false, true} {
		sandbox, trash := t.TempDir(), filepath.Join(t.TempDir(), "trash")
		if err := errors.Join(os.WriteFile(sandbox+"/a", make([]byte, 1<<20), 0o600), os.WriteFile(sandbox+"/b", nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		collect := func(int64) {
			if removes && os.Rename(sandbox, trash) == nil {
				_ = os.RemoveAll(trash)
			}
		}
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/?path=.", nil)
		r.Header.Set("TE", "trailers")
		if err := (&Server{accounts: newAccounts(true)}).sendArchive(w, r, &namedTask{dir: sandbox}, tarball.Options{Progress: collect}); err != nil {
			t.Fatal(err)
		}
		root, err := os.OpenRoot(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		if err := tarball.Extract(w.Body, root, tarball.Options{}); errors.Is(err, tarball.ErrCutOff) != removes {
			t.Errorf("the sandbox is removed: %t; unpacking gives %v", removes, err)
		}
		root.Close()
	}
}
