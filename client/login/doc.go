// Package login stores a user's logins on the local machine (Store), and adds the right one to each
// request that a mezzo command sends (Transport). docs/design/security.md#contexts has the reasons.
//
// A login belongs to one cluster. Commands call it a context, and the user selects it by its name. It
// takes one of two forms:
//   - If the cluster has certificates: an expiring token, plus the certificate of the cluster's
//     authority. The token is sent only to servers that this authority certifies as masters, at any
//     address. Each agent is sent a separate token that is valid nowhere else. Commands keep the
//     certificate and the list of masters up to date. The login of a program may have its secret
//     instead of the token, so that it never expires.
//   - Otherwise: a principal and its secret, which are sent only to the addresses that the user typed.
package login
