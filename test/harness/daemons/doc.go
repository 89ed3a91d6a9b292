// Package daemons starts masters and agents as separate processes on this machine, so that a test can kill or restart each.
package daemons
