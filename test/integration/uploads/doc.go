// Package uploads tests images and bundles that arrive without a registry, on a closed cluster of several hosts.
package uploads
