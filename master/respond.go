package master

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesosjson"
	"mezzo/master/documents"
)

// gzipMinBytes is the size of the smallest response that is compressed.
//
// Source: libprocess, GZIP_MINIMUM_BODY_LENGTH.
const gzipMinBytes = 1024

// jsonpCallback matches valid values of the jsonp parameter. Only function names are allowed, to
// prevent script injection.
var jsonpCallback = regexp.MustCompile(`^[A-Za-z_$][\w$.]*$`)

// respondJSON writes v as a JSON response. If the request has a jsonp parameter, the JSON is wrapped
// in a call to that function.
func respondJSON(w http.ResponseWriter, r *http.Request, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		fail(w, err)
		return
	}
	respondJSONText(w, r, body)
}

// respondJSONText is respondJSON for a body that is JSON already.
func respondJSONText(w http.ResponseWriter, r *http.Request, body []byte) {
	contentType := "application/json"
	if name := r.URL.Query().Get("jsonp"); name != "" {
		if !jsonpCallback.MatchString(name) {
			refuse(w, http.StatusBadRequest, "jsonp %q is not the name of a function", name)
			return
		}
		contentType = "text/javascript"
		body = append(append([]byte(name+"("), body...), ");"...)
	}
	respond(w, r, contentType, body)
}

// respond writes body as the response, compressed if it is large and the client accepts gzip.
func respond(w http.ResponseWriter, r *http.Request, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	if len(body) < gzipMinBytes || !acceptsGzip(r) {
		_, _ = w.Write(body)
		return
	}
	setGzipHeaders(w)
	_, _ = w.Write(documents.Text{body}.Gzip())
}

func setGzipHeaders(w http.ResponseWriter) {
	w.Header().Set("Content-Encoding", "gzip")
	w.Header().Set("Vary", "Accept-Encoding")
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

// rawJSON encodes m for embedding in other JSON. It returns nil if m is nil or cannot be encoded.
func rawJSON(m proto.Message) json.RawMessage {
	if m == nil || !m.ProtoReflect().IsValid() {
		return nil
	}
	text, err := mesosjson.Marshal(m)
	if err != nil {
		return nil // a required field is missing
	}
	return text
}
