package main

import (
	"mezzo/access/limits"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesosjson"
	"mezzo/internal/flags"
	"mezzo/master"
)

// limitFlags adds the master's per-principal limits: call rate, frameworks, event streams and
// memory.
func limitFlags(s *flags.Set, c *master.Config) {
	s.Var("rate_limits",
		"How many calls per second the frameworks of each principal may send, as "+
			"{\"limits\":[{\"principal\":\"spark\",\"qps\":100,\"capacity\":1000}],\"aggregate_default_qps\":50}. Calls beyond "+
			"qps wait. If more than capacity calls wait, the next ones are refused.", func(v string) error {
			rates := &v1.RateLimits{}
			if err := mesosjson.Unmarshal([]byte(v), rates); err != nil {
				return err
			}
			c.Limits.Rates = rates
			return limits.CheckRates(rates)
		}, func() string {
			if c.Limits.Rates == nil {
				return ""
			}
			text, err := mesosjson.Marshal(c.Limits.Rates)
			if err != nil {
				return ""
			}
			return string(text)
		})
	s.Int(&c.MaxFrameworksPerPrincipal, "max_frameworks_per_principal",
		"Number of frameworks that one principal may register. 0 means unlimited.")
	s.Int(&c.Limits.Streams, "max_streams_per_principal",
		"Number of event streams, of frameworks and of the operator API, that one principal may have open. 0 means unlimited.")
	s.Bytes(&c.Limits.Bytes, "max_call_bytes_per_principal",
		"Memory that large calls of one principal may use at the same time. 0B means unlimited.")
}
