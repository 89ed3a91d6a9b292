package labels

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// Labels of a task that declare where it serves metrics. Its agent lets scrapers request only that; see web.MetricsPath.
const (
	MetricsPrefix = "prometheus.io/"
	MetricsScrape = MetricsPrefix + "scrape" // "true" asks for the default port, and "false" withdraws the other labels
	MetricsPort   = MetricsPrefix + "port"
	MetricsPath   = MetricsPrefix + "path"   // default: /metrics. It may have a query.
	MetricsScheme = MetricsPrefix + "scheme" // http, which is the default, or https
)

// MetricsOf returns the URL at which a task with these labels serves metrics. Its host is localhost, whatever the labels say.
//
// Errors: errs.NotFound if the labels declare no metrics; errs.Invalid.
func MetricsOf(l *v1.Labels) (*url.URL, error) {
	if Value(l, MetricsPort) == "" || Value(l, MetricsScrape) == "false" {
		return nil, fmt.Errorf("the task has started without the label %s; add it to the service, or restart a service that has it: %w",
			MetricsPort, errs.NotFound)
	}
	port, err := strconv.ParseUint(Value(l, MetricsPort), 10, 16)
	if err != nil || port == 0 {
		return nil, fmt.Errorf("the label %s must be a number from 1 to 65535: %w", MetricsPort, errs.Invalid)
	}
	target, err := url.ParseRequestURI("/" + strings.TrimPrefix(cmp.Or(Value(l, MetricsPath), "/metrics"), "/"))
	if err != nil || strings.Contains(target.RawQuery, " ") {
		return nil, fmt.Errorf("the label %s must be the path of a URL, such as /metrics: %w", MetricsPath, errs.Invalid)
	}
	target.Host = "localhost:" + strconv.FormatUint(port, 10)
	target.Scheme = strings.ToLower(cmp.Or(Value(l, MetricsScheme), "http"))
	if target.Scheme != "http" && target.Scheme != "https" {
		return nil, fmt.Errorf("the label %s must be http or https: %w", MetricsScheme, errs.Invalid)
	}
	return target, nil
}
