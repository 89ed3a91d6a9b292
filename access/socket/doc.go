// Package socket lets the administrators of a machine call its master or agent without a login:
// root, and the user that runs the server.
//
// A source address such as 127.0.0.1 proves nothing, because tasks share the network of their
// machine, and many of them run as root of their container.
//
// So each server also listens on a unix socket that only its owner can open, in a directory that containers
// don't see (see Dir). The kernel reports which process connected. Processes in another PID namespace, such as those
// of containers, are refused.
//
//	mezzo ps ──▶ /run/mezzo/api/127.0.0.1:5050 ──▶ the kernel says "root" ──▶ admin
//
// `mezzo local` goes further: it also looks at the user behind each TCP connection (see Clients), so that
// browsers and frameworks of the user who started it need no login either. If an executor sends no token,
// the agent identifies it by reading the environment of the connecting process (see Peer.Env).
//
// Commands use Find to get the socket of a server on this machine.
package socket
