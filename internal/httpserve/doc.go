// Package httpserve holds what the HTTP servers of master and agent share: matching of paths,
// JSON and JSONP responses, compression and error replies.
package httpserve
