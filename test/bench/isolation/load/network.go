package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"mezzo/internal/setns"
)

// outside is the network namespace behind the slow link.
const outside = "/run/netns/outside"

// received counts the bytes that the probe has read there.
var received atomic.Int64

type countedConn struct{ net.Conn }

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	received.Add(int64(n))
	return n, err
}

// downloads fetches a file from `load serve` through the slow link, each time with a new connection.
func downloads() victim {
	dial := func(ctx context.Context, network, address string) (c net.Conn, err error) {
		err = setns.Network(outside, func() error {
			c, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return countedConn{c}, err
	}
	client := &http.Client{Timeout: callTimeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	return victim{"downloads", func() error { return finish(client.Get("http://" + downloadAddress)) }}
}

// acceptUploads discards what the hogs send through the slow link.
func acceptUploads() error {
	return setns.Network(outside, func() error {
		l, err := net.Listen("tcp", uploadAddress)
		if err != nil {
			return err
		}
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				go repeat(c, countedConn{c}.Read)
			}
		}()
		return nil
	})
}

// repeat reads or writes until that fails, and then closes the connection.
func repeat(c net.Conn, call func([]byte) (int, error)) {
	defer c.Close()
	for b, err := make([]byte, 64<<10), error(nil); err == nil; {
		_, err = call(b)
	}
}

// dialAndWrite opens connections, and writes to each without end. Their data is dropped when the process is killed.
func dialAndWrite(address string, count int) error {
	for range count {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		_ = c.(*net.TCPConn).SetLinger(0) // otherwise, the next kind of hog would begin beside the rest of the data
		go repeat(c, c.Write)
	}
	time.Sleep(time.Hour)
	return errors.New("nobody has ended this hog")
}

// upload sends through the slow link. Both hogs together have 32 connections.
func upload() error { return dialAndWrite(uploadAddress, 16) }

// leaveUnread fills connections to this process, which never reads them. Both hogs together want more memory than the kernel by default
// gives to all TCP sockets.
func leaveUnread() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close() // the connections wait in its backlog
	return dialAndWrite(l.Addr().String(), 200)
}
