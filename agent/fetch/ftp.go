package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strings"

	"github.com/jlaffaye/ftp"

	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/transfer"
)

// maxReplyBytes limits the total size of a server's replies on the control connection, because the
// FTP library buffers whole lines in memory.
const maxReplyBytes = 1 << 20

// openFTP starts a download over FTP in passive mode. It logs in anonymously unless the URI contains a
// user. Canceling ctx closes the connections.
func (w *worker) openFTP(ctx context.Context) (stream, error) {
	u, dial := w.uri, liveness.Dial
	if w.isRestricted() {
		dial = w.dialRemote(dial) // also for the address that the server names for the data
	}
	addr := net.JoinHostPort(u.url.Hostname(), u.url.Port())
	if u.url.Port() == "" {
		addr = net.JoinHostPort(u.url.Hostname(), "21")
	}
	var haveControl bool
	c, err := ftp.Dial(addr, ftp.DialWithDialFunc(func(network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		if !haveControl { // the first connection is the control connection
			haveControl = true
			return &limitedConn{Conn: conn, remaining: maxReplyBytes}, nil
		}
		return conn, nil
	}))
	if err != nil {
		return stream{}, ftpError(err)
	}
	user, password := "anonymous", "anonymous"
	if u.url.User != nil {
		user = u.url.User.Username()
		password, _ = u.url.User.Password()
	}
	// According to RFC 1738, the path is relative to the login directory unless it begins with "%2F".
	path := strings.TrimPrefix(u.url.Path, "/")
	s, err := func() (stream, error) {
		if err := c.Login(user, password); err != nil {
			return stream{}, err
		}
		size, err := c.FileSize(path)
		if err != nil {
			size = -1 // not every server supports SIZE
		}
		r, err := c.Retr(path)
		return stream{ReadCloser: &ftpBody{ReadCloser: r, c: c}, size: size}, err
	}()
	if err != nil {
		_ = c.Quit()
		return stream{}, ftpError(err)
	}
	return s, nil
}

// limitedConn is a connection whose reads fail once a byte limit is reached.
type limitedConn struct {
	net.Conn
	remaining int
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if c.remaining <= 0 {
		return 0, errors.New("the server's replies exceed the size limit")
	}
	n, err := c.Conn.Read(p[:min(len(p), c.remaining)])
	c.remaining -= n
	return n, err
}

// ftpBody is the content of an FTP download. Closing it also ends the FTP session.
type ftpBody struct {
	io.ReadCloser
	c *ftp.ServerConn
}

func (b *ftpBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if !errors.Is(err, io.EOF) {
		err = ftpError(err)
	}
	return n, err
}

func (b *ftpBody) Close() error {
	err := b.ReadCloser.Close()
	_ = b.c.Quit()
	return ftpError(err)
}

// ftpError assigns a class from package errs to an error of the FTP library. It keeps the server's
// reply code but drops the reply text, which may contain the password.
func ftpError(err error) error {
	if err == nil {
		return nil
	}
	var reply *textproto.Error
	var netErr net.Error
	class := errs.Invalid
	switch closed, isClosed := errors.AsType[closedError](err); {
	case isClosed:
		return closed
	case transfer.OfError(err) == nil: // such as a mistyped host name
		return fmt.Errorf("%w: %w", err, errs.Invalid)
	case errors.As(err, &netErr) || errors.Is(err, io.EOF):
		return fmt.Errorf("%w: %w", err, errs.Unavailable)
	case !errors.As(err, &reply):
		return fmt.Errorf("the server sent an unexpected FTP reply: %w", errs.Unavailable)
	case reply.Code == ftp.StatusFileUnavailable:
		class = errs.NotFound
	case reply.Code < 500: // in FTP, only 5xx replies are permanent failures
		class = errs.Unavailable
	}
	return fmt.Errorf("the server answers %d %s: %w", reply.Code, ftp.StatusText(reply.Code), class)
}
