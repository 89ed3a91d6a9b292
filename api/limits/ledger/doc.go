// Package ledger shares what a daemon has among tenants. All that a daemon keeps or does for a team or another principal
// is charged to one account, which has that principal's name. So more frameworks or more members get a tenant nothing.
//
// One rule applies to every shared limit. Three quarters of it go to the accounts that ask first. The last quarter is a
// reserve, from which an account gets something only as long as it holds no more than stays free:
//
//	256 slots, and each account takes all it can:  192, 32, 16, 8, 4, 2, 1, 1
//
// A limit can also have a ceiling for each account. Nothing is taken away from an account that is above its limit,
// for example after a failover to a master with lower limits. Such an account only gets nothing more.
//
//	Room      the rule
//	Limit     one shared limit, and the refusal that names it
//	Pool      what each account holds of one limit; pure, for cores
//	Pools     the Pools of a core
//	Shared    a Pool for concurrent use
//	Meter     a limit on work per second
//	Queue     serves the account that has had the least work done; pure
//	Settings  the limits of a master, with the admin's changes
//	Ledger    the Shareds and Meters of a master
//
// See docs/design/limits.md.
package ledger
