package main

import (
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

// hashiRaft is the benchmarked log of hashicorp/raft, with raft-wal as its store. All replicas run
// in this process.
type hashiRaft struct {
	nodes  []*raft.Raft
	stores []*wal.WAL
	leader *raft.Raft
}

// nopFSM is a state machine that discards all entries.
type nopFSM struct{}

func (nopFSM) Apply(*raft.Log) any                 { return nil }
func (nopFSM) Snapshot() (raft.FSMSnapshot, error) { return nopFSM{}, nil }
func (nopFSM) Restore(r io.ReadCloser) error       { return r.Close() }
func (nopFSM) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (nopFSM) Release()                            {}

// openRaft starts n replicas with their files below dir, and waits until they have elected a leader.
func openRaft(dir string, n int) (system, error) {
	h := &hashiRaft{}
	var servers []raft.Server
	for i, addr := range addresses(n) {
		replicaDir := filepath.Join(dir, strconv.Itoa(i))
		if err := mkdir(replicaDir); err != nil {
			return nil, err
		}
		store, err := wal.Open(replicaDir)
		if err != nil {
			return nil, err
		}
		const maxPooledConns = 4
		transport, err := raft.NewTCPTransport(addr, nil, maxPooledConns, 10*time.Second, io.Discard)
		if err != nil {
			return nil, err
		}
		cfg := raft.DefaultConfig()
		cfg.LocalID, cfg.Logger = raft.ServerID(addr), hclog.NewNullLogger()
		cfg.BatchApplyCh, cfg.MaxAppendEntries = true, 512 // batch concurrent appends
		node, err := raft.NewRaft(cfg, nopFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
		if err != nil {
			return nil, err
		}
		h.nodes, h.stores = append(h.nodes, node), append(h.stores, store)
		servers = append(servers, raft.Server{ID: cfg.LocalID, Address: transport.LocalAddr()})
	}
	if err := h.nodes[0].BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		return nil, err
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		for _, node := range h.nodes {
			if node.State() == raft.Leader {
				h.leader = node
				return h, nil
			}
		}
	}
	return nil, fmt.Errorf("raft elected no leader")
}

// append returns once a quorum has saved data. All writers call the leader directly, so the writer's
// number is ignored.
func (h *hashiRaft) append(_ int, data []byte) error {
	return h.leader.Apply(data, time.Minute).Error()
}

func (h *hashiRaft) close() {
	for i, node := range h.nodes {
		_ = node.Shutdown().Error()
		h.stores[i].Close()
	}
}
