package httpapi

import (
	"time"

	"mezzo/master/core"
)

// The …Model types define the JSON of the legacy endpoints, such as /state, which predate the v1
// API. Exporters, DNS servers and load balancers parse it, so the keys must match those of Mesos.
// Functions named model… build this JSON; functions named show… build messages of the v1 API.

// optionalUnixSeconds converts a time to seconds since 1970. The result is never nil; it is a
// pointer so that it can be assigned to an optional JSON field.
func optionalUnixSeconds(t time.Time) *float64 {
	s := core.Seconds(t)
	return &s
}
