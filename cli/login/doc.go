// Package login stores a user's credentials on the local machine (Store), and adds the right ones
// to each request that a mezzo command sends (Transport).
//
// A login belongs to a cluster. If the cluster has certificates, the login is a token that expires, plus the
// certificate of the cluster's authority. Only masters get that token; each agent gets a separate one that is
// valid nowhere else. If the cluster has no certificates, the login is a principal and its secret, which only
// masters get.
package login
