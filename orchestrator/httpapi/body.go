package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mezzo/refusal"
	api "mezzo/api/mezzo/services"
)

// Limits of a request's body besides its size. Three bytes of JSON can decode into a service of nearly 1 KiB.
const (
	maxDepth          = 16
	maxListElements   = 2000    // of one list or object
	maxElements       = 300_000 // of all together
	maxBodiesInMemory = 2       // for each principal; further requests wait
)

// readBody decodes the JSON of a request. It refuses unknown fields, so that a newer client's wishes are never ignored.
//
// Errors: errs.Invalid; refusal.TooLarge.
func readBody(w http.ResponseWriter, r *http.Request, into any) error {
	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, api.MaxRequestBytes))
	if errors.As(err, new(*http.MaxBytesError)) {
		return fmt.Errorf("the request has more than %d MiB; split the project: %w", api.MaxRequestBytes>>20, refusal.TooLarge)
	}
	if err != nil {
		return fmt.Errorf("read the request: %w: %w", err, errs.Invalid)
	}
	if err := checkElements(text); err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(into)
	if err == nil && len(bytes.TrimSpace(text[decoder.InputOffset():])) > 0 {
		err = errors.New("text follows the JSON")
	}
	if err != nil {
		return fmt.Errorf("the request is not what /openapi.json describes for this release: %.300s: %w",
			err.Error(), errs.Invalid)
	}
	return bounds.CheckValue(into)
}

// checkElements returns a refusal.TooLarge if JSON has too many elements. It does not check the syntax.
func checkElements(text []byte) error {
	if (bounds.JSON{Depth: maxDepth, List: maxListElements, Elements: maxElements}).Exceeded(text) {
		return fmt.Errorf("the request has more than %d elements, %d in one list, or %d levels; split the project: %w",
			maxElements, maxListElements, maxDepth, refusal.TooLarge)
	}
	return nil
}
