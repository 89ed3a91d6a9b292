// Package docker tests containers of type DOCKER against a master and an agent on this machine. The
// tests describe the containers in the same way as real frameworks do.
package docker
