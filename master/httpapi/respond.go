package httpapi

import (
	"net/http"

	"mezzo/internal/httpserve"
)

// RespondJSON writes v as a JSON or JSONP response.
func RespondJSON(w http.ResponseWriter, r *http.Request, v any) {
	if err := httpserve.JSON(w, r, v); err != nil {
		Fail(w, err)
	}
}
