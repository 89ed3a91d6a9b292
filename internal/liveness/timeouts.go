package liveness

import (
	"errors"
	"time"

	"mezzo/internal/liveness/backoff"
)

// ErrSilent means that a peer did not answer in time.
var ErrSilent = errors.New("no answer")

// Limits after which a peer is only suspected. A busy peer may exceed them.
const (
	// HeadStart is how long one master may take to answer before the next one is asked as well.
	HeadStart = 250 * time.Millisecond
	// Suspect is how long a member of the cluster may take to answer a trivial request before the
	// caller looks for another connection or another leader.
	Suspect = 2 * time.Second
)

// Limits after which a call fails.
const (
	// ConnectTimeout bounds the lookup of a name plus the TCP handshake. It leaves time to ask a second
	// name server, which resolvers do after 5 seconds.
	ConnectTimeout = 15 * time.Second
	// CallTimeout bounds a TLS handshake, or a request with a short answer.
	CallTimeout = 30 * time.Second
	// StallTimeout is how long a transfer of any size may make no progress.
	StallTimeout = time.Minute
	// IdleTimeout is how long a client keeps an unused connection. Servers keep it twice as long, so
	// that they don't close it just as a request arrives.
	IdleTimeout = time.Minute
)

// Patience returns the time to allow for an attempt after that many consecutive attempts have timed
// out. It doubles from Suspect to CallTimeout, so that a peer that is merely slow gets through.
func Patience(timeouts int) time.Duration {
	return backoff.Policy{Min: Suspect, Max: CallTimeout}.Ceiling(timeouts + 1)
}
