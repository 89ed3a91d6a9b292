package network

import (
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// flush deletes all nftables rules, and waits for the agent's repair.
func (h *host) flush() {
	h.t.Helper()
	before := h.repairs()
	h.sh("nft flush ruleset")
	testenv.Until(h.t, "the table is back", func() bool { return h.repairs() > before && h.sh("nft list tables") != "" })
}

// The kernel announces one flush in many messages. A second repair would lose packets after the network seems to be back.
func TestOneRepairForOneFlush(t *testing.T) {
	const flushes = 20
	h := newLab(t, 1, unowned).hosts[0]
	h.task("web", "ann", "a")
	for range flushes {
		h.flush()
	}
	if got := h.repairs(); got != flushes {
		t.Errorf("%d flushes have caused %d repairs", flushes, got)
	}
}

// The agent replaces its table after each restart and each repair. A client repeats a lost packet, but gives up after a refusal.
func TestNoRefusalWhileTheTableIsReplaced(t *testing.T) {
	const replacements = 25
	h := newLab(t, 1, unowned).hosts[0]
	h.serve(80)
	client := h.task("client", "ann", "a")
	if got := client.get("tcp", h.address); !strings.HasPrefix(got, "h1 sees") {
		t.Fatalf("the machine answers %q", got)
	}

	var done atomic.Bool
	var refusals int
	var dialing sync.WaitGroup
	dialing.Go(func() {
		_ = client.Do(func() error {
			for !done.Load() {
				c, err := net.DialTimeout("tcp", h.address.String()+":80", 50*time.Millisecond)
				if errors.Is(err, syscall.ECONNREFUSED) {
					refusals++
				}
				if err == nil {
					_ = c.(*net.TCPConn).SetLinger(0) // or the client runs out of ports
					_ = c.Close()
				}
			}
			return nil
		})
	})
	defer func() {
		done.Store(true)
		dialing.Wait()
		if refusals > 0 {
			t.Errorf("%d connections were refused during %d replacements", refusals, replacements)
		}
	}()
	for range replacements {
		before := h.repairs()
		h.sh("nft add chain inet mezzo theirs")
		testenv.Until(t, "the agent has removed the chain", func() bool {
			_, err := h.Shell("nft list chain inet mezzo theirs")
			return h.repairs() > before && err != nil
		})
	}
}
