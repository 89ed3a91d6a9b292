// Package master wires a mezzo master together. It opens the port, serves the agents' gRPC streams,
// and runs for election.
//
//	port ─┬─▶ master/httpapi ─┬─▶ master/loop ──▶ master/core
//	      └─▶ agent link ─────┘
//
// A period of leadership is called a term (see term.go and master/ensemble). Each term has its own
// loop and core. A program extends the master through Deps.Routes, Deps.Components and Deps.Gateway.
//
// Every goroutine started by Run has ended when Run returns.
package master
