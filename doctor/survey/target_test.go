package survey

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"mezzo/doctor"
)

// TestSilence checks that a daemon that is too busy to answer differs from one behind a firewall that drops packets.
func TestSilence(t *testing.T) {
	for name, accepts := range map[string]bool{"busy": true, "firewall": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dial := func(context.Context, string, string) (net.Conn, error) {
					if !accepts {
						<-t.Context().Done()
						return nil, t.Context().Err()
					}
					client, _ := net.Pipe()
					return client, nil
				}
				target := Target{Daemon: doctor.Daemon{Addr: "m1:5050"}, HTTP: &http.Client{Transport: &http.Transport{DialContext: dial}}}
				target.examine(t.Context())
				if target.Error != "no answer within 15s" || target.Accepted != accepts {
					t.Errorf("the error is %q, and Accepted is %t", target.Error, target.Accepted)
				}
			})
		})
	}
}
