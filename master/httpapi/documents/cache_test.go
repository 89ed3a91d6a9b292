package documents

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/master/core"
)

func emptyView() *View { return NewView(func() *core.Snapshot { return &core.Snapshot{} }) }

// TestDocumentIsEncodedOnce checks that a named document is encoded only once for many concurrent clients, that
// unnamed documents are not cached, and that encoding errors are returned.
func TestDocumentIsEncodedOnce(t *testing.T) {
	c, f, v := NewCache(), plainFormat(), emptyView() // plainFormat encodes with encoding/json
	var group sync.WaitGroup
	var encodings atomic.Int32
	for range 50 {
		group.Go(func() {
			d, err := c.Document(v, f, "a", func(w *Writer, _ *core.Snapshot) { encodings.Add(1); w.Fields(map[string]int{"a": 1}) })
			if err != nil || string(d.Bytes()) != `{"a":1}` {
				t.Errorf(`got %s, %v; want {"a":1}`, d.Bytes(), err)
			}
		})
	}
	group.Wait()
	if encodings.Load() != 1 {
		t.Errorf("the document was encoded %d times, want 1", encodings.Load())
	}
	for i := range 3 { // unnamed documents are not shared
		d, err := c.Document(v, f, "", func(w *Writer, _ *core.Snapshot) { w.Fields(map[string]int{"i": i}) })
		if want := fmt.Sprintf(`{"i":%d}`, i); err != nil || string(d.Bytes()) != want {
			t.Errorf("got %s, want %s; %v", d.Bytes(), want, err)
		}
	}
	if len(v.documents) != 1 {
		t.Errorf("%d documents are cached, want only the named one", len(v.documents))
	}
	broken := plainFormat()
	broken.Marshal = func(any) ([]byte, error) { return nil, errors.New("broken") }
	if _, err := c.Document(v, broken, "a", func(w *Writer, _ *core.Snapshot) { w.Fields(0) }); err == nil {
		t.Error("Document succeeded although Marshal failed")
	}
}

// TestUnusedDocumentsAreFreed checks that the cache does not retain the documents of earlier Views, nor those of the
// newest View once it is idle. It uses runtime.AddCleanup to detect that a document was collected.
func TestUnusedDocumentsAreFreed(t *testing.T) {
	c, f := NewCache(), plainFormat()
	// write builds a document in v, and returns a channel that is closed when the document is
	// garbage collected. w.add does not copy big, so big lives as long as the document does.
	write := func(v *View) <-chan struct{} {
		freed := make(chan struct{})
		big := make([]byte, 1<<20)
		runtime.AddCleanup(&big[0], func(struct{}) { close(freed) }, struct{}{})
		if _, err := c.Document(v, f, "big", func(w *Writer, _ *core.Snapshot) { w.add(big) }); err != nil {
			t.Fatal(err)
		}
		return freed
	}
	awaitFreed := func(what string, freed <-chan struct{}) {
		t.Helper()
		deadline := time.After(documentTTL / 2) // before the cache's idle timer fires
		for {
			runtime.GC()
			select {
			case <-freed:
				return
			case <-deadline:
				t.Fatalf("a document of %s was not garbage collected", what)
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	earlierFreed := write(emptyView())
	v := emptyView()
	newestFreed := write(v)
	awaitFreed("an earlier view", earlierFreed)
	c.dropDocuments() // what the idle timer does
	awaitFreed("an idle cache", newestFreed)
	runtime.KeepAlive(v) // the document must be freed even though its View is still referenced
}
