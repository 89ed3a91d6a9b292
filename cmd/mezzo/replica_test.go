package main

import (
	"testing"

	"mezzo/master"
)

// TestParseMasters checks that a master with --advertise_port finds its own address in --masters.
// The address with that port is preferred to the one with --port.
func TestParseMasters(t *testing.T) {
	c := &master.Config{AdvertiseIP: "10.0.0.1", Port: 5050, AdvertisePort: 6060}
	for list, want := range map[string]string{
		"10.0.0.1:6060,10.0.0.2:6060": "10.0.0.1:6060",
		"10.0.0.1:5050,10.0.0.1:6060": "10.0.0.1:6060", // two masters behind one address
		"10.0.0.1:5050,10.0.0.2:5050": "10.0.0.1:5050", // the masters reach each other directly
		"10.0.0.1:7070,10.0.0.2:6060": "",              // an error: this host is listed with neither of its ports
	} {
		if _, own, err := parseMasters(list, c); own != want || (err != nil) != (want == "") {
			t.Errorf("--masters=%s: own address %q, %v; want %q", list, own, err, want)
		}
	}
}
