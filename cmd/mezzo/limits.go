package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"mezzo/access/limits"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/mesosjson"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/flags"
	"mezzo/master"
)

// limitFlags adds the master's limits on the rate of calls.
func limitFlags(s *flags.Set, c *master.Config) {
	s.Var("rate_limits",
		"How many calls per second the frameworks of each principal may send, as "+
			"{\"limits\":[{\"principal\":\"spark\",\"qps\":100,\"capacity\":1000}],\"aggregate_default_qps\":50}. Calls beyond "+
			"qps wait. If more than capacity calls wait, the next ones are refused.", func(v string) error {
			rates := &v1.RateLimits{}
			if err := mesosjson.Unmarshal([]byte(v), rates); err != nil {
				return err
			}
			c.RateLimits = rates
			return limits.CheckRates(rates)
		}, func() string {
			if c.RateLimits == nil {
				return ""
			}
			text, err := mesosjson.Marshal(c.RateLimits)
			if err != nil {
				return ""
			}
			return string(text)
		})
}

// accountLimitsFlag adds --account_limits.
func accountLimitsFlag(s *flags.Set, c *master.Config) {
	var given string
	s.Var("account_limits",
		"Limits on what one team or account may use of the masters, as \"frameworks=100,uploads@team:ml=200GB,uploads.total=1TB\". "+
			"docs/reference/limits.md lists them, and `mezzo admin limits ls` shows their use.", func(v string) (err error) {
			given = v
			c.AccountLimits, err = parseAccountLimits(v)
			return err
		}, func() string { return given })
}

// parseAccountLimits parses the value of --account_limits.
//
// Errors: errs.Invalid.
func parseAccountLimits(text string) (ledger.Settings, error) {
	settings := ledger.Settings{}
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		equals := strings.LastIndexByte(item, '=')
		if equals < 0 {
			return nil, fmt.Errorf("%q: want LIMIT=AMOUNT, as in frameworks=100: %w", item, errs.Invalid)
		}
		key := strings.TrimSpace(item[:equals])
		limit, err := ledger.Describe(key)
		if err != nil {
			return nil, err
		}
		if settings[key], err = parseAmount(limit, strings.TrimSpace(item[equals+1:])); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
	}
	return settings, nil
}

// parseAmount parses an amount in the unit of a limit, or the word unlimited.
func parseAmount(l ledger.Limit, text string) (n int64, err error) {
	switch {
	case text == "unlimited":
		return ledger.Unlimited, nil
	case l.Unit == ledger.Bytes:
		n, err = flags.ParseBytes(text)
	case l.Unit == ledger.Nanoseconds:
		var d time.Duration
		d, err = flags.ParseDuration(text)
		n = int64(d)
	default:
		if n, err = strconv.ParseInt(text, 10, 64); err != nil || n < 0 {
			return 0, fmt.Errorf("want a whole number or unlimited, not %q: %w", text, errs.Invalid)
		}
	}
	if err == nil && n <= 0 && l.Kind.IsRate() {
		return 0, fmt.Errorf("want more than 0 per second: %w", errs.Invalid)
	}
	return n, err
}
