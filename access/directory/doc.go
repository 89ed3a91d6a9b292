// Package directory defines the cluster's logins, teams and rules as one versioned State, and the changes
// that commands and the masters' files make to it. It is pure; package store saves the State in
// the replicated log and spreads it.
//
// Every principal has a generation: the version of the State in which its login last changed. A token
// carries the generation under which it was issued, so one change ends all earlier tokens:
//
//	version 7   mezzo user add ann      ann's generation is 7; she gets a token with 7
//	version 9   mezzo user rm ann       her generation is 9; the token has ended
//	version 12  mezzo user add ann      her generation is 12; the token stays ended
//
// A View is the part of a State that is enough to check tokens and rules. Agents get only the View,
// which has no hashes. docs/design/security.md#accounts-and-rules gives the reasons.
//
//mezzo:pure package
package directory
