package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// lan is a network with the host and one card of each node. It is in a network namespace of its own, so its addresses can't collide
// with the host's networks.
type lan struct {
	name   string // also of its bridge
	subnet string // the first three numbers of its IPv4 addresses
	id     byte   // a part of its MAC addresses
}

var (
	private = lan{name: "private", subnet: "10.77.0", id: 0x77}
	public  = lan{name: "public", subnet: "203.0.113", id: 0x78}
)

// The public network also has IPv6.
const (
	publicPrefix6 = "2001:db8::"
	publicHost6   = publicPrefix6 + "1"
)

func (l lan) host() string            { return l.subnet + ".1" }
func (l lan) address(node int) string { return fmt.Sprintf("%s.%d", l.subnet, 10+node) }
func (l lan) mac(node int) string     { return fmt.Sprintf("52:54:00:%02x:00:%02x", l.id, node) }
func (l lan) tap(node int) string     { return fmt.Sprintf("%s%d", l.name, node) }

// netdev returns the value of QEMU's -netdev option. QEMU creates the tap device if it doesn't exist.
func (l lan) netdev(node int) string {
	return fmt.Sprintf("tap,id=%s,script=no,downscript=no,vhost=off,ifname=%s", l.name, l.tap(node))
}

// create returns the arguments of the ip commands that make the network: a bridge with the host's address, and one tap device
// per node.
func (l lan) create(nodes int) [][]string {
	steps := [][]string{
		{"link", "add", "name", l.name, "type", "bridge"},
		{"addr", "add", l.host() + "/24", "dev", l.name},
		{"link", "set", "dev", l.name, "up"},
	}
	for i := 1; i <= nodes; i++ {
		steps = append(steps,
			[]string{"tuntap", "add", l.tap(i), "mode", "tap"},
			[]string{"link", "set", l.tap(i), "master", l.name, "up"})
	}
	return steps
}

// makeNetwork creates the checkout's network namespace and, inside it, the networks of a kind of machine.
func (w *workspace) makeNetwork(ctx context.Context, k *kind, nodes int) error {
	ns := w.netns()
	if err := command(ctx, "ip", "netns", "add", ns); err != nil {
		return err
	}
	steps := append(private.create(nodes), []string{"link", "set", "lo", "up"})
	if k.isPublic {
		steps = append(steps, public.create(nodes)...)
		steps = append(steps, []string{"addr", "add", publicHost6 + "/64", "dev", public.name, "nodad"})
	}
	for _, s := range steps {
		if err := command(ctx, "ip", append([]string{"-n", ns}, s...)...); err != nil {
			return err
		}
	}
	return nil
}

// removeNetwork removes the network namespace and its devices, if it exists.
func (w *workspace) removeNetwork(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join("/run/netns", w.netns())); err != nil {
		return nil
	}
	return command(ctx, "ip", "netns", "del", w.netns())
}
