package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
)

// Node is one test machine. Its methods share an SSH connection, which is opened on first use.
//
// Concurrency: all methods may be called by any goroutine.
type Node struct {
	Name string `json:"name"`
	// Address is the IP address of the node.
	Address string `json:"address"`
	// PublicAddress is the IP address of a server's public card, or empty.
	PublicAddress string `json:"public_address,omitempty"`
	// SSH is the address and port of its SSH server.
	SSH string `json:"ssh"`
	// User is the SSH user. It must be root, since nothing here uses sudo.
	User string `json:"user"`
	// Key is the path of the private key.
	Key string `json:"key"`

	cluster *Cluster

	mu   sync.Mutex
	conn *ssh.Client // nil until needed, and after it broke
}

// Result is the outcome of a command that has ended.
type Result struct {
	Stdout, Stderr string
	Code           int // exit code, or 128 + the signal number if a signal killed the command
}

// Run runs a command and waits for it to exit. An exit code other than 0 is not an error.
func (n *Node) Run(ctx context.Context, args ...string) (Result, error) {
	var stdout, stderr bytes.Buffer
	p, err := n.Start(ctx, Command{Args: args, Stdout: &stdout, Stderr: &stderr})
	if err != nil {
		return Result{}, err
	}
	code, err := p.Wait()
	return Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: code}, err
}

// Output runs a command and returns its standard output without surrounding white
// space. An exit code other than 0 is an error.
func (n *Node) Output(ctx context.Context, args ...string) (string, error) {
	r, err := n.Run(ctx, args...)
	if err == nil && r.Code != 0 {
		err = fmt.Errorf("%s: %s: exit code %d: %s", n.Name, strings.Join(args, " "), r.Code, strings.TrimSpace(r.Stderr))
	}
	return strings.TrimSpace(r.Stdout), err
}

// Quote joins args into a shell command line, quoting each argument.
func Quote(args ...string) string {
	quoted := make([]string, len(args))
	for i, a := range args {
		quoted[i] = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}

// client returns the connection to the node. It connects if there is none.
func (n *Node) client(ctx context.Context) (*ssh.Client, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn != nil {
		return n.conn, nil
	}
	client, err := n.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("ssh to %s at %s: %w", n.Name, n.SSH, err)
	}
	n.conn = client
	// Forget the connection when it breaks, so that the next call reconnects.
	go func() {
		_ = client.Wait() // users of the connection get the error
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.conn == client {
			n.conn = nil
		}
	}()
	return client, nil
}

func (n *Node) connect(ctx context.Context) (*ssh.Client, error) {
	pem, err := os.ReadFile(n.Key)
	if err != nil {
		return nil, err
	}
	key, err := ssh.ParsePrivateKey(pem)
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", n.Key, err)
	}
	conn, err := n.cluster.Dial(ctx, "tcp", n.SSH)
	if err != nil {
		return nil, err
	}
	// The SSH handshake takes no context, so interrupt it by closing the connection.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	c, chans, reqs, err := ssh.NewClientConn(conn, n.SSH, &ssh.ClientConfig{
		// An emulated CPU has no instructions for AES.
		Config: ssh.Config{Ciphers: []string{ssh.CipherChaCha20Poly1305}},
		User:   n.User,
		Auth:   []ssh.AuthMethod{ssh.PublicKeys(key)},
		// The host keys are unknown because these are throwaway machines on a private network.
		HostKeyCallback: ssh.InsecureIgnoreHostKey(),
		Timeout:         n.cluster.ScaleTimeout(20 * time.Second),
	})
	if err != nil {
		conn.Close()
		return nil, err
	}
	return ssh.NewClient(c, chans, reqs), nil
}

// Close closes the connection to the node. The next call opens a new one.
func (n *Node) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn != nil {
		n.conn.Close()
		n.conn = nil
	}
}
