// Package cluster has the commands about the cluster as a whole: `mezzo admin authority`, `backup`, `doctor`, `limits`, `network`,
// `profile`, `repository` and `ui`.
package cluster
