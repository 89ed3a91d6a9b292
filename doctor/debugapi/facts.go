package debugapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"mezzo/api/limits/bounds"
	"mezzo/doctor"
	"mezzo/doctor/examine"
	"mezzo/internal/httpserve"
)

const maxBodyBytes = 32 << 10

// beginLong sends the header of a response that takes a while. A relay waits only a short time for the header, and
// the server's deadlines are for short requests.
func beginLong(w http.ResponseWriter, contentType string) {
	w.Header().Set("Content-Type", contentType)
	control := http.NewResponseController(w)
	_ = errors.Join(control.Flush(), control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})) // the write fails too
}

// decode reads the JSON of a request. If that fails, it writes the error response.
func decode(w http.ResponseWriter, r *http.Request, into any) bool {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err == nil {
		err = json.Unmarshal(body, into)
	}
	if err == nil {
		err = bounds.CheckValue(into)
	}
	if err != nil {
		httpserve.Refuse(w, http.StatusBadRequest, "expecting JSON as in /openapi.json: %.200s", err)
	}
	return err == nil
}

// facts returns a doctor.Machine.
func (s *Server) facts(w http.ResponseWriter, r *http.Request) {
	beginLong(w, "application/json")
	_ = json.NewEncoder(w).Encode(examine.Running(r.Context(), s.settings)) // the caller is gone
}

// edits returns a doctor.Edits. It is for a doctor on the daemon's own machine, which gathers the other facts itself.
func (s *Server) edits(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.settings.Edits()) // the caller is gone
}

// probe takes a list of "host:port", and returns a doctor.Path for each.
func probe(w http.ResponseWriter, r *http.Request) {
	var addrs []string
	if !decode(w, r, &addrs) {
		return
	}
	if len(addrs) > doctor.MaxTargets {
		httpserve.Refuse(w, http.StatusBadRequest, "send at most %d addresses in one request", doctor.MaxTargets)
		return
	}
	beginLong(w, "application/json")
	_ = json.NewEncoder(w).Encode(examine.Probe(r.Context(), addrs)) // the caller is gone
}

// tunnel takes a doctor.TrialStep, and returns a doctor.TrialResult.
func (s *Server) tunnel(w http.ResponseWriter, r *http.Request) {
	var step doctor.TrialStep
	if !decode(w, r, &step) {
		return
	}
	result, err := s.trials.Step(s.settings, step)
	if err != nil {
		httpserve.Fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(result) // the caller is gone
}

// log returns the end of the daemon's log.
func (s *Server) log(w http.ResponseWriter, r *http.Request) {
	httpserve.Respond(w, r, "text/plain; charset=utf-8", s.tail.Bytes())
}
