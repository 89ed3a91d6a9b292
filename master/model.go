package master

import (
	"encoding/json"
	"math"
	"time"

	"mezzo/master/core"
)

// The …Model types define the JSON of the legacy endpoints, such as /state, which predate the v1
// API. Exporters, DNS servers and load balancers parse it, so the keys must match those of Mesos.
// Functions named model… build this JSON; functions named show… build messages of the v1 API.

// number is a float64 that came from a client and may therefore be NaN or infinite. JSON cannot
// represent these as numbers, so they are encoded as strings, as in the v1 API.
type number float64

// MarshalJSON implements json.Marshaler.
func (n number) MarshalJSON() ([]byte, error) {
	switch v := float64(n); {
	case math.IsNaN(v):
		return []byte(`"NaN"`), nil
	case math.IsInf(v, 1):
		return []byte(`"Infinity"`), nil
	case math.IsInf(v, -1):
		return []byte(`"-Infinity"`), nil
	default:
		return json.Marshal(v)
	}
}

// optionalUnixSeconds converts a time to seconds since 1970. The result is never nil; it is a
// pointer so that it can be assigned to an optional JSON field.
func optionalUnixSeconds(t time.Time) *float64 {
	s := core.Seconds(t)
	return &s
}
