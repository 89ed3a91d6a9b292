// Package site tests what a site adds to its agents, CNI networks and CDI devices, and the names that tasks see, on
// a closed cluster.
package site
