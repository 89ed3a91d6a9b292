package httpserve

import (
	"bytes"
	"compress/gzip"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

// gzipMinBytes is the size of the smallest response that is compressed.
//
// Source: libprocess, GZIP_MINIMUM_BODY_LENGTH.
const gzipMinBytes = 1024

// compressors has idle *gzip.Writers. The garbage collector empties it when no answers are compressed.
var compressors = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an unknown level
	return z
}}

// Respond writes body as the response, compressed if it is large and the client accepts gzip.
func Respond(w http.ResponseWriter, r *http.Request, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	if NegotiateGzip(w, r, len(body)) {
		// The compressor takes a megabyte, so it must not wait for a slow client.
		var zipped bytes.Buffer
		z := compressors.Get().(*gzip.Writer)
		z.Reset(&zipped)
		_, _ = z.Write(body)
		_ = z.Close()
		z.Reset(nil) // so that the pool does not keep the answer
		compressors.Put(z)
		body = zipped.Bytes()
	}
	Send(w, body)
}

// Send writes the whole body of a response. It announces the length, so that a master can charge the answer and end its turn.
func Send(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // fails only if the client is gone
}

// NegotiateGzip reports whether the caller must compress a response of size bytes. If so, it sets
// the headers that announce this.
func NegotiateGzip(w http.ResponseWriter, r *http.Request, size int) bool {
	if size < gzipMinBytes || !acceptsGzip(r) {
		return false
	}
	w.Header().Set("Content-Encoding", "gzip")
	w.Header().Set("Vary", "Accept-Encoding")
	return true
}

// acceptsGzip reports whether Accept-Encoding lists gzip with a quality other than zero (q=0, q=0.0
// and so on).
func acceptsGzip(r *http.Request) bool {
	for item := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, q, _ := strings.Cut(item, ";")
		if strings.TrimSpace(name) == "gzip" {
			// Trimming the characters of " q=0." leaves something only if the quality has a nonzero
			// digit. The second condition accepts "gzip" without a quality.
			return strings.Trim(q, " q=0.") != "" || !strings.Contains(q, "q=0")
		}
	}
	return false
}
