package httpapi

import (
	"net/http"

	"mezzo/internal/httpserve"
)

// respondJSON writes v as a JSON or JSONP response.
func respondJSON(w http.ResponseWriter, r *http.Request, v any) {
	if err := httpserve.JSON(w, r, v); err != nil {
		fail(w, err)
	}
}
