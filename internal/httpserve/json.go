package httpserve

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
)

// jsonpCallback matches valid values of the jsonp parameter. Only function names, such as
// "app.handlers[0]", are allowed, to prevent script injection.
var jsonpCallback = regexp.MustCompile(`^[A-Za-z_$][\w$.\[\]]*$`)

// JSON encodes v and responds like JSONText. If it returns an error, it has written nothing.
func JSON(w http.ResponseWriter, r *http.Request, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write %s: %w", r.URL.Path, err)
	}
	JSONText(w, r, body)
	return nil
}

// JSONText writes body, which is JSON, as the response. If the request has a jsonp parameter, the
// JSON is wrapped in a call to that function.
func JSONText(w http.ResponseWriter, r *http.Request, body []byte) {
	switch name := r.URL.Query().Get("jsonp"); {
	case name == "":
		Respond(w, r, "application/json", body)
	case jsonpCallback.MatchString(name):
		Respond(w, r, "text/javascript", fmt.Appendf(nil, "%s(%s);", name, body))
	default:
		Refuse(w, http.StatusBadRequest, "jsonp %q is not the name of a function", name)
	}
}
