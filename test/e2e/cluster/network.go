package cluster

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
)

// Dial connects to an address in the nodes' network. It takes IP addresses, not names.
func (c *Cluster) Dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return nil, err
	}
	err = inNetns(c.Netns, func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// Listen opens a listener on this machine, in the nodes' network namespace. addr must be an IP
// address and port. The nodes reach this machine at c.Host.
func (c *Cluster) Listen(ctx context.Context, network, addr string) (l net.Listener, err error) {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return nil, err
	}
	err = inNetns(c.Netns, func() (err error) {
		l, err = new(net.ListenConfig).Listen(ctx, network, addr)
		return err
	})
	return l, err
}

// ListenPacket is like Listen, for UDP.
func (c *Cluster) ListenPacket(ctx context.Context, network, addr string) (conn net.PacketConn, err error) {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return nil, err
	}
	err = inNetns(c.Netns, func() (err error) {
		conn, err = new(net.ListenConfig).ListenPacket(ctx, network, addr)
		return err
	})
	return conn, err
}

// Command returns a command that runs on this machine, in the nodes' network namespace.
func (c *Cluster) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	if c.Netns == "" {
		return exec.CommandContext(ctx, name, args...)
	}
	return exec.CommandContext(ctx, "ip", append([]string{"netns", "exec", c.Netns, name}, args...)...)
}

// Dial is like Cluster.Dial, except that a loopback address refers to the node itself and is reached
// through an SSH tunnel.
func (n *Node) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	if !ap.Addr().IsLoopback() {
		return n.cluster.Dial(ctx, network, addr)
	}
	client, err := n.client(ctx)
	if err != nil {
		return nil, err
	}
	return client.DialContext(ctx, network, addr)
}

// HTTPClient returns a client that connects with Dial and does not follow redirects. It has no
// timeout because responses may be streams, so set a deadline on the request's context instead.
func (n *Node) HTTPClient() *http.Client {
	return &http.Client{
		Transport:     &http.Transport{DialContext: n.Dial},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
