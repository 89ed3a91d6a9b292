// Package login keeps the logins of a user on this machine, and sends the right one with each
// request of the command line.
//
// A login belongs to a cluster. If the cluster has certificates, the login is a token that expires, plus the
// certificate of the cluster's authority. Only masters get that token; each agent gets a separate one that is
// valid nowhere else. If the cluster has no certificates, the login is a principal and its secret, which only
// masters get.
package login
