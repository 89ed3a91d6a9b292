package cli

import (
	"strings"
	"testing"
)

// TestAllLoopback checks which masters may receive a secret without encryption.
func TestAllLoopback(t *testing.T) {
	for masters, want := range map[string]bool{
		"127.0.0.1:5050,127.0.0.2:5050,localhost:5050,[::1]:5050": true,

		"127.0.0.1:5050,10.0.0.1:5050": false,
		"127.evil.example:5050":        false,
		"127.0.0.1.evil.example:5050":  false,
	} {
		if got := allLoopback(strings.Split(masters, ",")); got != want {
			t.Errorf("allLoopback(%s) = %v, want %v", masters, got, want)
		}
	}
}
