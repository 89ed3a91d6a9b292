// Package login stores a user's credentials on the local machine (Store), and adds the right ones to
// each request that a mezzo command sends (Transport).
//
// A login belongs to one cluster, and takes one of two forms:
//   - If the cluster has certificates: an expiring token, plus the certificate of the cluster's
//     authority. The token is sent only to masters. Each agent is sent a separate token that is
//     valid nowhere else.
//   - Otherwise: a principal and its secret, which are sent only to masters.
package login
