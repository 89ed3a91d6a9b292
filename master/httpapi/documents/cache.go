package documents

import (
	"runtime"
	"sync"
	"time"

	"mezzo/master/core"
)

// Cache builds large responses such as /state. It caches at two levels: finished documents per View,
// and encoded tasks, executors and agents per Format. Its methods are safe for concurrent use.
type Cache struct {
	// encoders is a semaphore that limits how many documents are encoded or compressed at once. It
	// leaves one CPU for the master's loop, which would otherwise compete with all of the encoders.
	encoders chan struct{}

	mu        sync.Mutex
	texts     map[*Format]*textCache // encoded tasks, executors and agents, reused across Views
	lastView  *View                  // the unfiltered View from which the latest document was built
	idleTimer *time.Timer            // drops lastView's documents if no document is built for documentTTL
}

// documentTTL is how long the documents of the newest View are kept after the last one was built.
// Documents of earlier Views are garbage collected with their View.
const documentTTL = 10 * time.Second

// NewCache returns an empty Cache.
func NewCache() *Cache {
	c := &Cache{encoders: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1)), texts: map[*Format]*textCache{}}
	c.idleTimer = time.AfterFunc(documentTTL, c.dropDocuments)
	return c
}

// View is a snapshot that many clients read, with the documents that were built from it.
type View struct {
	// Snapshot returns the snapshot, which must not be changed.
	Snapshot func() *core.Snapshot

	// whole is the unfiltered View from which Part derived this one. An unfiltered View points to
	// itself.
	whole *View

	mu        sync.Mutex
	documents map[key]*Document
}

// key identifies a document within a View.
type key struct {
	format *Format
	name   string
}

// NewView returns a View of the snapshot that take returns. take is called once, for the
// first reader.
func NewView(take func() *core.Snapshot) *View {
	v := &View{Snapshot: sync.OnceValue(take)}
	v.whole = v
	return v
}

// Part returns a View for a caller who may see only a part of v: take returns that part.
func (v *View) Part(take func() *core.Snapshot) *View {
	return &View{Snapshot: sync.OnceValue(take), whole: v.whole}
}

// document returns the document for k. If there is none, it adds an empty one for the caller to
// encode.
func (v *View) document(k key) *Document {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.documents == nil {
		v.documents = map[key]*Document{}
	}
	d := v.documents[k]
	if d == nil {
		d = &Document{}
		v.documents[k] = d
	}
	return d
}

func (v *View) dropDocuments() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.documents = nil
}

// Document returns the document that the function write produces. It is built once for all callers
// that pass the same View, Format and name, so the name must determine the content. A document with
// an empty name is not cached. Pass an empty name if the content depends on request parameters,
// because there can be any number of such documents.
func (c *Cache) Document(v *View, f *Format, name string, write func(*Writer, *core.Snapshot)) (*Document, error) {
	d := &Document{}
	if name != "" {
		d = v.document(key{f, name})
	}
	d.encodeOnce.Do(func() {
		c.encoders <- struct{}{}
		defer func() { <-c.encoders }()
		s := v.Snapshot()
		d.cache = c
		// The text cache clears itself if it has far more entries than the count passed here. Count the
		// whole cluster, so that a small filtered View does not trigger that.
		texts := c.textsOf(f, v.whole)
		d.text, d.size, d.err = texts.write(countElements(v.whole.Snapshot()), func(w *Writer) { write(w, s) })
		texts.sweepIfDue(v.whole.Snapshot())
	})
	return d, d.err
}

// textsOf returns the text cache for format f. It also records v as the newest View and restarts the
// idle timer.
func (c *Cache) textsOf(f *Format, v *View) *textCache {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastView = v
	c.idleTimer.Reset(documentTTL)
	x := c.texts[f]
	if x == nil {
		x = newTextCache(f)
		c.texts[f] = x
	}
	return x
}

// dropDocuments drops the documents of the newest View. The idle timer calls it.
func (c *Cache) dropDocuments() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastView != nil {
		c.lastView.dropDocuments()
		c.lastView = nil
	}
}

// countElements returns the number of tasks, executors and agents in s.
func countElements(s *core.Snapshot) int {
	n := len(s.Executors) + len(s.Agents)
	for _, list := range [][]core.FrameworkView{s.Frameworks, s.Completed} {
		for i := range list {
			n += len(list[i].Tasks) + len(list[i].Unreachable) + len(list[i].Completed)
		}
	}
	return n
}

// Document is an encoded response body that many clients can share. Its contiguous and compressed
// forms are computed on first use.
type Document struct {
	encodeOnce, gzipOnce, joinOnce sync.Once
	cache                          *Cache
	text                           Text
	size                           int
	err                            error
	zipped, joined                 []byte
}

// Text returns the document.
func (d *Document) Text() Text { return d.text }

// Size returns the document's length in bytes.
func (d *Document) Size() int { return d.size }

// Bytes returns the document as a single slice, which is shared and must not be modified.
func (d *Document) Bytes() []byte {
	d.joinOnce.Do(func() { d.joined = d.text.Bytes() })
	return d.joined
}

// Gzip returns the compressed document. The result is shared and must not be modified.
func (d *Document) Gzip() []byte {
	d.gzipOnce.Do(func() {
		d.cache.encoders <- struct{}{}
		defer func() { <-d.cache.encoders }()
		d.zipped = d.text.Gzip()
	})
	return d.zipped
}
