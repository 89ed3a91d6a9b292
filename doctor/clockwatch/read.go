package clockwatch

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"time"

	"mezzo/doctor"
	"mezzo/internal/liveness"
)

// readTime allows for two lost packets, or a busy daemon.
const readTime = 5 * time.Second

// Read returns the offset of the clock of the daemon at addr, or nil if that does not answer. It does not verify the daemon,
// because a wrong clock can make that fail. It sends no secret, and the result must only lead to a warning.
func Read(ctx context.Context, addr string, secured bool) *doctor.Offset {
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	raw, err := liveness.Dial(ctx, "tcp", addr)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { raw.Close() })
	conn := raw
	if secured {
		conn = tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
	}
	asked := time.Now()
	_, _ = io.WriteString(conn, "GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n") // the read reports any error
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 4<<10)), nil)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	date, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return nil
	}
	return doctor.OffsetOf(asked, date.Add(time.Second), date, time.Now())
}
