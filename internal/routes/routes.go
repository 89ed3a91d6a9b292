// Package routes finds the handler of a path as libprocess does: the longest
// registered path that is a prefix of the one asked for, whole parts at a time.
// Clients rely on that: POST /api/v1/operator is a call of /api/v1, and
// /slaves/<id> is /slaves.
package routes

import "strings"

// Trim normalizes a path, which old and new clients write differently. It removes the process
// name at the start (under, such as "/master"), and a slash or ".json" at the end.
func Trim(path, under string) string {
	path = strings.TrimRight(path, "/")
	if rest, ok := strings.CutPrefix(path, under); ok && strings.HasPrefix(rest, "/") {
		path = rest
	}
	return strings.TrimSuffix(path, ".json")
}

// Find returns the handler of the longest path in table that is a prefix of path,
// and whether it is path itself. If there is none, found is false.
func Find[H any](table map[string]H, path string) (handler H, exact, found bool) {
	for p := path; p != ""; p = p[:max(0, strings.LastIndexByte(p, '/'))] {
		if h, ok := table[p]; ok {
			return h, p == path, true
		}
	}
	return handler, false, false
}

// FromBrowser returns whether a request comes from a browser, which asks for HTML; API
// clients do not.
func FromBrowser(method, accept string) bool {
	return (method == "GET" || method == "HEAD") && strings.Contains(accept, "text/html")
}
