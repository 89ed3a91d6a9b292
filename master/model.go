package master

import (
	"encoding/json"
	"math"
	"time"

	"mezzo/master/core"
)

// The …Model types are the JSON of the older endpoints, which exporters, DNS servers and load
// balancers read. Their keys are those of Mesos.

// number is a double that a client sent. JSON has no numbers for NaN and infinity, so they are
// written as text, as in the v1 API.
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

// optionalUnixSeconds converts a time to seconds since 1970, for a JSON field that may be left out.
func optionalUnixSeconds(t time.Time) *float64 {
	s := core.Seconds(t)
	return &s
}
