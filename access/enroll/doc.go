// Package enroll gives a master or an agent its identity in the cluster: it joins with a
// token once, keeps the certificate on disk, and renews it before it expires.
//
// Machine is the client side. Registrar runs on each master and answers
//
//	POST /join    {"token": …, "request": …, "names": …}   a new machine
//	POST /renew   {"request": …, "names": …}               a machine that shows its certificate
//
// with {"certificate": …, "authority": …}. A machine that joins as a master also gets an encrypted
// copy of the certificate authority and the key to it, so that it can sign certificates, too.
//
// Machines also report to the leader periodically, with POST /trust. The leader uses the reports to
// advance a rotation of the root certificate, and responds with the current root certificates, the
// keys that verify login tokens, and the list of revoked machines.
package enroll
