package pods

import (
	"bytes"
	"net/http"
	"strings"

	"mezzo/orchestrator/pods/object"
)

// isTemporary reports whether an HTTP status asks the client to try again.
func isTemporary(code int) bool {
	return code == http.StatusServiceUnavailable || code == http.StatusTooManyRequests
}

// encodeRefusal returns the body of the answer that refuses r.
//
// A temporary refusal has the code 500 in its body, because Nextflow retries no other code, and would end its pipeline
// during an election. Other clients decide by the HTTP status and by the reason, which stay as they are. A request for a log keeps its
// code: the agent may be gone for good, and Nextflow would watch no other task while it retries.
func encodeRefusal(r *http.Request, status object.Status) []byte {
	if isTemporary(status.Code) && !strings.HasSuffix(r.URL.Path, "/log") {
		status.Code = http.StatusInternalServerError
	}
	return object.Encode(&status)
}

// statusWriter gives Kubernetes's form to the temporary refusals that a master writes as plain text before a request
// reaches the Server, such as "no master leads".
type statusWriter struct {
	http.ResponseWriter
	request *http.Request
	refused int // the HTTP status of such a refusal; 0 for any other answer
}

func (w *statusWriter) WriteHeader(code int) {
	if isTemporary(code) && strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain") {
		w.refused = code
		w.Header().Set("Content-Type", jsonType)
		w.Header().Del("Content-Length")
	}
	w.ResponseWriter.WriteHeader(code)
}

// Write expects a refusal's whole message in one call, as http.Error passes it.
func (w *statusWriter) Write(text []byte) (int, error) {
	if w.refused == 0 {
		return w.ResponseWriter.Write(text)
	}
	status := object.Refuse(w.refused, "%s", bytes.TrimSpace(text))
	if _, err := w.ResponseWriter.Write(encodeRefusal(w.request, *status)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Unwrap serves http.ResponseController.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
