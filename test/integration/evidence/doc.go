// Package evidence tests what is left of a bad night: the failures that the masters store, the commands beside a dead machine, and
// the recipe that ships logs. It needs root and rsyslog's files, which test/deps.sh unpacks.
package evidence
