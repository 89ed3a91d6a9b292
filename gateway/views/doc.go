// Package views serves the read API of api/mezzo/views beside the leading master. docs/reference/api.md describes
// the API, and docs/design/observability.md#the-read-api the reasons.
//
//	master ── snapshot ──▶ catalog ──▶ answers, encoded once ──▶ GETs and watches
//	   └──── its HTTP API: services, EXPLAIN, GET_HISTORY ──▲
//
// One goroutine updates the catalog: about once a second while a watch is open, and otherwise only as
// often as the history needs. Each request has a cost, and its answer is reused for a time that grows
// with that cost. So a larger cluster makes a page less fresh, instead of making the master busier.
// Commands ask for a current answer instead. They wait for the next update, and share it.
package views
