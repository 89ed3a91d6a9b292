package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"
)

// qmp is a client for the QEMU Machine Protocol, the JSON protocol on QEMU's control socket. It is
// used to save a snapshot of a booted VM (a template), and to start the test VMs from that snapshot.
type qmp struct {
	conn net.Conn
	in   *json.Decoder
}

// object is a JSON object.
type object map[string]any

// dialQMP connects to the control socket of m and performs the QMP handshake.
func dialQMP(ctx context.Context, m machine) (*qmp, error) {
	conn, err := dialUnix(ctx, m.path("qmp"))
	if err != nil {
		return nil, err
	}
	q := &qmp{conn: conn, in: json.NewDecoder(conn)}
	var greeting object
	if err := q.in.Decode(&greeting); err != nil {
		conn.Close()
		return nil, fmt.Errorf("qmp greeting: %w", err)
	}
	if err := q.do("qmp_capabilities", nil, nil); err != nil {
		conn.Close()
		return nil, err
	}
	return q, nil
}

// dialUnix connects to a unix socket. It retries because QEMU may not have created the socket yet.
func dialUnix(ctx context.Context, path string) (conn net.Conn, err error) {
	err = poll(ctx, 20*time.Second, func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return err
	})
	return conn, err
}

func (q *qmp) close() { q.conn.Close() }

// do executes a command and decodes its result into result, unless that is nil.
func (q *qmp) do(name string, args object, result any) error {
	if err := q.conn.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		return err
	}
	command := object{"execute": name}
	if args != nil {
		command["arguments"] = args
	}
	if err := json.NewEncoder(q.conn).Encode(command); err != nil {
		return fmt.Errorf("qmp %s: %w", name, err)
	}
	for {
		var reply struct {
			Return json.RawMessage
			Error  *struct{ Desc string }
		}
		if err := q.in.Decode(&reply); err != nil {
			return fmt.Errorf("qmp %s: %w", name, err)
		}
		switch {
		case reply.Error != nil:
			return fmt.Errorf("qmp %s: %s", name, reply.Error.Desc)
		case reply.Return == nil: // an asynchronous event; skip it
		case result == nil:
			return nil
		default:
			return json.Unmarshal(reply.Return, result)
		}
	}
}

// migrate saves the device state to uri (command "migrate") or restores it from uri
// ("migrate-incoming"), and waits for completion. The RAM is excluded because it is in its own
// file.
func (q *qmp) migrate(ctx context.Context, command, uri string) error {
	ignoreRAM := []object{{"capability": "x-ignore-shared", "state": true}}
	if err := q.do("migrate-set-capabilities", object{"capabilities": ignoreRAM}, nil); err != nil {
		return err
	}
	if err := q.do(command, object{"uri": uri}, nil); err != nil {
		return err
	}
	// poll retries on every error, so the callback stores a permanent error here and returns nil.
	var permanentErr error
	err := poll(ctx, time.Minute, func() error {
		var s struct {
			Status string
			Desc   string `json:"error-desc"`
		}
		if permanentErr = q.do("query-migrate", nil, &s); permanentErr != nil {
			return nil
		}
		switch s.Status {
		case "completed":
			return nil
		case "failed":
			permanentErr = fmt.Errorf("qmp %s: failed: %s", command, s.Desc)
			return nil
		default:
			return fmt.Errorf("qmp %s: still %q", command, s.Status)
		}
	})
	return errors.Join(err, permanentErr)
}
