package httpapi

import (
	"net/http"
	"strconv"

	"mezzo/internal/httpserve"
)

// usageBatch serves dailyusage.BatchPath.
func (s *Server) usageBatch(w http.ResponseWriter, r *http.Request) {
	if !s.allowMaster(w, r, "mezzo team usage") {
		return
	}
	stored, err := strconv.ParseUint(r.URL.Query().Get("stored"), 10, 63)
	if r.Method != http.MethodPost || err != nil {
		httpserve.Refuse(w, http.StatusBadRequest, "want a POST with the parameters agent and stored")
		return
	}
	batch, err := s.UsageBatch(r.Context(), r.URL.Query().Get("agent"), stored)
	if err == nil {
		err = httpserve.JSON(w, r, batch)
	}
	if err != nil {
		s.fail(w, r, err)
	}
}
