// Package liveness is the one policy for all network calls: how long they may take, and how a silent
// peer is noticed. Package backoff spaces the retries, and package rpc applies the policy to gRPC.
//
// A peer falls silent in two ways:
//
//   - Its packets stop: the host lost power, or the network drops them. The kernel can notice that;
//     see Dial and DialStrict.
//   - Its process is frozen. Its kernel still accepts connections and acknowledges data, so only an
//     unanswered request reveals it. Every call therefore needs a deadline, and every stream needs
//     heartbeats or a check of its progress (package transfer).
//
// A busy peer looks like a frozen one, so short limits must be harmless when they are wrong. Use them
// to try something else as well (First), or let them grow after each failure (Patience).
package liveness
