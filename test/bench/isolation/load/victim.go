package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// callTimeout is the time after which a call has failed.
const callTimeout = 10 * time.Second

// victim is a program that the probe calls. One goroutine at a time may use call.
type victim struct {
	name string
	call func() error
}

// requestServer calls `load serve`.
func requestServer() victim {
	client := &http.Client{Timeout: callTimeout}
	return victim{"requests", func() error { return finish(client.Get("http://" + serverAddress)) }}
}

// master changes a weight, which the master writes to its log before it answers. socket is the master's socket for root.
func master(socket string) victim {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	client := &http.Client{Timeout: callTimeout, Transport: &http.Transport{DialContext: dial}}
	weight := 1
	return victim{"master", func() error {
		weight++
		call := fmt.Sprintf(`{"type":"UPDATE_WEIGHTS","update_weights":{"weight_infos":[{"role":"probe","weight":%d}]}}`, weight%1000+1)
		return finish(client.Post("http://master/api/v1", "application/json", strings.NewReader(call)))
	}}
}

// finish reads an answer, and returns an error unless it reports success.
func finish(resp *http.Response, err error) error {
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}

// postgres commits a transaction that changes one row and adds another.
//
// Source: PostgreSQL's manual, "Frontend/Backend Protocol". The server trusts every local user.
func postgres() victim {
	var conn net.Conn
	var in *bufio.Reader
	exchange := func(kind, body string) error {
		message := append(binary.BigEndian.AppendUint32([]byte(kind), uint32(4+len(body))), body...)
		if err := conn.SetDeadline(time.Now().Add(callTimeout)); err != nil {
			return err
		}
		if _, err := conn.Write(message); err != nil {
			return err
		}
		return readUntilReady(in)
	}
	return victim{"postgres", func() (err error) {
		if conn == nil {
			if conn, err = net.DialTimeout("tcp", postgresAddress, callTimeout); err != nil {
				return err
			}
			in = bufio.NewReader(conn)
			err = exchange("", "\x00\x03\x00\x00user\x00postgres\x00\x00") // the startup message of version 3.0
		}
		if err == nil {
			err = exchange("Q", fmt.Sprintf("update accounts set n = n+1 where id = %d; "+
				"insert into history values (repeat('x', 1000))\x00", 1+time.Now().UnixMicro()%50_000))
		}
		if err != nil {
			conn.Close()
			conn = nil
		}
		return err
	}}
}

// readUntilReady reads PostgreSQL's messages up to ReadyForQuery, or up to an error.
func readUntilReady(in *bufio.Reader) error {
	for {
		var header [5]byte
		if _, err := io.ReadFull(in, header[:]); err != nil {
			return err
		}
		body := make([]byte, binary.BigEndian.Uint32(header[1:])-4)
		if _, err := io.ReadFull(in, body); err != nil {
			return err
		}
		switch header[0] {
		case 'Z':
			return nil
		case 'E':
			return errors.New(strings.ReplaceAll(string(body), "\x00", " "))
		}
	}
}
