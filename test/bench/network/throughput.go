package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"mezzo/network"
	"mezzo/network/nettest"
	"mezzo/network/wiring"
)

// speed is the result for one path.
type speed struct {
	perSecond, perCPUSecond float64 // Gbit
	roundTrip               time.Duration
}

var member = wiring.Member{Tenant: "bench", Networks: []string{"mezzo"}}

func connectTask(n *network.Network, id string) (*nettest.Space, netip.Addr) {
	s := must(nettest.New())
	e := network.Endpoint{ID: id, Namespace: s.Path(), Tenant: member.Tenant, Networks: member.Networks}
	return s, must(n.Connect(context.Background(), e)).Address
}

// throughput measures one TCP stream on each path. bare is the result between the two hosts without any rules.
func throughput(n *network.Network, peer *nettest.Space, bare speed) {
	client, clientAddress := connectTask(n, "client")
	defer client.Close()
	near, nearAddress := connectTask(n, "near")
	defer near.Close()
	far, farAddress := farTask(n, peer, clientAddress, nil)
	defer far.Close()

	w := table("one TCP stream, median of 5\tGbit/s\tGbit per CPU second\tof the host's\tround trip")
	defer w.Flush()
	row := func(name string, s speed) {
		fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.2f\t%v\n", name, s.perSecond, s.perCPUSecond, s.perCPUSecond/bare.perCPUSecond, s.roundTrip)
	}
	row("host to host, without rules", bare)
	row("host to host, with mezzo's", measureStream(nil, peer, "192.0.2.2"))
	row("task to task, one host", measureStream(client, near, nearAddress.String()))
	row("task to task, tunnel", measureStream(client, far, farAddress.String()))
	row("task to service, tunnel", measureStream(client, far, "10.43.0.10"))
}

// measureStream sends from a namespace, or from this process's if from is nil, to the address of another.
func measureStream(from, to *nettest.Space, address string) speed {
	var listener net.Listener
	var client net.Conn
	check(to.Do(func() (err error) {
		listener, err = net.Listen("tcp4", ":0")
		return err
	}))
	defer listener.Close()
	dial := func() (err error) {
		client, err = net.DialTimeout("tcp4", fmt.Sprint(address, ":", listener.Addr().(*net.TCPAddr).Port), 10*time.Second)
		return err
	}
	if from == nil {
		check(dial())
	} else {
		check(from.Do(dial))
	}
	defer client.Close()
	server := must(listener.Accept())
	defer server.Close()

	const trips = 1000
	began, one := time.Now(), make([]byte, 1)
	for range trips {
		must(client.Write(one))
		must(io.ReadFull(server, one))
		must(server.Write(one))
		must(io.ReadFull(client, one))
	}
	roundTrip := (time.Since(began) / trips).Round(100 * time.Nanosecond)

	go func() {
		for buffer := make([]byte, 256<<10); ; {
			if _, err := server.Read(buffer); err != nil {
				return
			}
		}
	}()
	runs, block := make([]speed, 5), make([]byte, 256<<10)
	for i := range runs {
		gbit, began := 0.0, time.Now()
		used := cpu(func() {
			for time.Since(began) < *stream {
				gbit += float64(must(client.Write(block))) * 8 / 1e9
			}
		})
		runs[i] = speed{gbit / time.Since(began).Seconds(), gbit / used.Seconds(), roundTrip}
	}
	slices.SortFunc(runs, func(a, b speed) int { return cmp.Compare(a.perCPUSecond, b.perCPUSecond) })
	return runs[len(runs)/2]
}
