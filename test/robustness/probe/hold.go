package main

import (
	"crypto/rand"
	"time"

	"mezzo/test/robustness/checker"
)

// hold reports every second that this program runs, and never returns.
func hold(name string, units int) {
	for e := (checker.Event{Kind: checker.Alive, Name: name, Count: units, Task: rand.Text()[:8]}); ; time.Sleep(time.Second) {
		record(e)
	}
}
