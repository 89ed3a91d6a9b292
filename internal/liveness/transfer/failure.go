package transfer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"mezzo/api/errs"
	"mezzo/api/readable"
)

// maxRetryAfter limits the wait that a server can ask for.
const maxRetryAfter = time.Minute

// Failure is an error of a server or the network that another attempt may cure. It wraps
// errs.Unavailable but not its cause, so that a timeout is not taken for the end of the caller's context.
type Failure struct {
	Status int // the server's HTTP status; 0 if there was none

	text  string
	after time.Duration // the wait that the server asked for, up to maxRetryAfter
	grave bool          // it takes long or is likely to last, so it uses up two attempts
}

func (f *Failure) Error() string { return f.text + ": " + errs.Unavailable.Error() }
func (f *Failure) Unwrap() error { return errs.Unavailable }

// Quote adds the server's own explanation, unless that is empty. The server may be hostile, so the text is cut, and its control
// characters are escaped.
func (f *Failure) Quote(message string) {
	const maxBytes = 300
	if message != "" {
		f.text += ": " + readable.Cut(strconv.Quote(message), maxBytes)
	}
}

// OfError returns the Failure for an error of a connection. It returns nil if waiting won't help: for
// an unknown host, a bad certificate, or a server without TLS.
func OfError(err error) *Failure {
	var failure *Failure
	var lookup *net.DNSError
	var network net.Error
	switch {
	case errors.As(err, &failure):
		return failure
	case errors.As(err, &lookup) && lookup.IsNotFound,
		errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(tls.RecordHeaderError)):
		return nil
	}
	absent := lookup != nil || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENETUNREACH)
	return &Failure{text: errs.Text(err), grave: absent || errors.As(err, &network) && network.Timeout()}
}

// OfResponse returns a Failure if the server is overloaded or has an internal error, and otherwise nil.
func OfResponse(r *http.Response) *Failure {
	code := r.StatusCode
	if code != http.StatusTooManyRequests && code != http.StatusRequestTimeout && code < 500 {
		return nil
	}
	after := retryAfter(r.Header.Get("Retry-After"))
	text := fmt.Sprintf("the server answers %d %s", code, http.StatusText(code))
	return &Failure{Status: code, text: text, after: after, grave: after == maxRetryAfter}
}

// retryAfter returns the wait in a Retry-After header, which has either seconds or a date.
func retryAfter(value string) time.Duration {
	if date, err := http.ParseTime(value); err == nil {
		return min(time.Until(date), maxRetryAfter)
	}
	seconds, _ := strconv.ParseUint(value, 10, 16) // 0 if it is malformed, the largest value if it is too large
	return min(time.Duration(seconds)*time.Second, maxRetryAfter)
}
