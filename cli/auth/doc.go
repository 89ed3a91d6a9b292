// Package auth has the commands about logins and permissions: `mezzo login`, `logout`, `context`, `user`, `team`, `whoami`,
// `acl` and `kubeconfig`.
package auth
