// Package full tests an agent that runs as many tasks as it can.
package full
