// Package role has the commands that divide the cluster among roles: `mezzo roles`, `quota` and `weights`.
package role
